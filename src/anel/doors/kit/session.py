"""The part of a session that is the same for every protocol: when it may go on, and its end.

A session begins requests as they come, and stops

    held     while its client does not read what it is sent
    posted   once it has worked for a slice, until the node's other work has had its turn

A door's session takes bytes in `receive`, and begins in `_advance` what it can.
"""

from collections.abc import Callable

from anel.coordinator.fault import guarded
from anel.env import Callback
from anel.errors import AnelError


class PacedSession:
    """One client connection of a door (`anel.doors.kit.door.Session`).

    Args:
        write: Sends bytes to the client, in order.
        close: Closes the connection once everything written has left.
        post: Runs a callback after other work of the loop; needed for `_post`.

    Attributes:
        is_over: The connection is closed, or about to be.
    """

    # Sessions declare all their attributes: CPython reads those of a class with slots below it
    # and a dictionary far more slowly.
    __slots__ = (
        "__weakref__",
        "_close",
        "_is_held",
        "_is_posted",
        "_is_running",
        "_output",
        "_post_callback",
        "_write",
        "is_over",
    )

    def __init__(
        self,
        write: Callable[[bytes], None],
        close: Callable[[], None],
        post: Callable[[Callback], None] | None = None,
    ) -> None:
        self._write = write
        self._close = close
        self._post_callback = post
        self._output: list[bytes] = []  # Answers of the present slice.
        self._is_held = False
        self._is_posted = False
        self._is_running = False  # `_advance` is at work, and sends what is answered meanwhile.
        self.is_over = False

    @property
    def paused(self) -> bool:
        """Read no more from the client yet."""
        return self._is_held or self._is_posted

    @property
    def is_idle(self) -> bool:
        """Nothing is under way: the connection may close without losing an answer."""
        return not self._is_posted

    @property
    def is_stranger(self) -> bool:
        """The client has to log in, and has not: it makes room for others."""
        return False

    @property
    def is_receiving(self) -> bool:
        """A request is under way whose body the client is to send on."""
        return False

    @property
    def unfinished_bytes(self) -> int:
        """What is kept of a request that has not come whole."""
        return 0

    def receive(self, data: bytes) -> None:
        """Take bytes from the client."""
        raise NotImplementedError

    def input_ended(self) -> None:
        """Note that the client has closed its side while something is under way."""

    def give_up(self, reason: AnelError) -> None:
        """Close; say why where that cannot pass for the answer to an earlier request."""
        self._end()

    def pause(self) -> None:
        """Hold back: the client does not read what it is sent."""
        self._is_held = True

    def resume(self) -> None:
        """Go on after `pause`."""
        self._is_held = False
        if not self._is_running:
            self._advance()

    def closed(self) -> None:
        """Forget everything: the connection is gone."""
        self.is_over = True
        self._output.clear()

    def _advance(self) -> None:
        """Begin what can be begun."""

    def _post(self) -> None:
        """Go on once others have had their turn."""
        assert self._post_callback is not None
        if not self._is_posted:
            self._is_posted = True
            self._post_callback(guarded(self._next_slice, self._lost))

    def _next_slice(self) -> None:
        self._is_posted = False
        if not self.is_over and not self._is_running:
            self._advance()
            if not self.paused:
                self._write(b"")  # Has the shell look whether it may read again.

    def _lost(self, reason: AnelError) -> None:
        """End the connection: a bug met it between requests."""
        self.give_up(reason)

    def _flush(self) -> None:
        """Send the answers of a slice at once."""
        output = self._output
        data = output[0] if len(output) == 1 else b"".join(output)
        output.clear()
        self._write(data)

    def _end(self, last: bytes = b"") -> None:
        """Close the connection, after a last word."""
        if self.is_over:
            return
        if last:
            self._write(last)
        self.is_over = True
        self._close()
