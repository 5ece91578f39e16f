"""The idle direction of a peer's connection, on which the journal's thread sends acknowledgements.

That spares a follower's event loop a wake-up for each entry. The loop writes no messages in this
direction, so the two threads cannot split each other's frames.
"""

import socket
import threading
from contextlib import suppress


class ReturnPath:
    """Sends small frames from any thread, without ever waiting.

    Raises:
        OSError: The socket's descriptor cannot be duplicated.
    """

    def __init__(self, descriptor: int) -> None:
        # With a descriptor of its own, it cannot write to one that the loop has closed and reused.
        self._socket = socket.socket(fileno=socket.dup(descriptor))
        self._socket.setblocking(False)
        self._lock = threading.Lock()

    def send(self, frame: bytes) -> None:
        """Send a frame, or drop it if the socket is full or closed. A leader then asks again."""
        with self._lock, suppress(OSError):
            if self._socket.send(frame) < len(frame):
                self._socket.shutdown(socket.SHUT_RDWR)  # Nothing can follow half a frame.

    def close(self) -> None:
        with self._lock:
            self._socket.close()
