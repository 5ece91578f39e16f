"""Holds a connection's input while the node catches up, and tells its session which part is late.

Input is *late* if it has waited through a long pause of the node. When the node notices such a
pause, it counts the bytes in each socket: those are late, and all that follow are fresh. A request
is as old as its last byte. Linux tells when a socket's last byte came, so that byte is passed on by
itself, and the last request is judged by its true age.

Other systems do not tell, so for three seconds after a pause they take for late what a new
connection has sent before it is accepted. Behind a full socket, more old input may wait at the
client, so all is late until the socket has once been empty. With TLS the count says nothing about
requests, so the whole next read is late.

Source: CORRECTNESS 13; docs/design/late-requests.md#the-age-of-a-request.
"""

from collections import deque
from dataclasses import dataclass
from functools import partial
from typing import Protocol

from anel.doors.kit.door import Session
from anel.limits import KIB, NS_PER_MS
from anel.node.returning.gate import Gate
from anel.pauses import Pause
from anel.system.sockets import Probe

# Half of the smallest usual receive window. Behind more, old bytes may wait at the client.
_FULL_BYTES = 32 * KIB
_RESUMING_MS = 100  # A node may have run for so long before it notices its pause.


class Reader(Protocol):
    """What held input needs of its connection (`anel.runtime.net.listener`)."""

    session: Session | None
    is_heard: bool

    def is_secure(self) -> bool: ...

    def probe(self) -> Probe | None: ...

    def data_received(self, data: bytes, *, has_waited: bool = False) -> None: ...

    def pass_held_input(self) -> None: ...


@dataclass(slots=True)
class _Piece:
    data: bytes
    arrived_ns: int  # At the earliest.
    is_waiting: bool = False  # For the gate.


class HeldInput:
    """One connection's input, from when it is first held or late until it is fresh again.

    Attributes:
        has_ended: Whether the client has closed its side behind this input.
        is_overflowing: Whether the socket was full, so that all input is late until it runs out.
    """

    def __init__(self, reader: Reader, gate: Gate | None) -> None:
        self._reader, self._gate = reader, gate
        self._unsorted = b""  # Read, but not yet known to be late or fresh.
        self._pieces: deque[_Piece] = deque()
        self._late_bytes = 0  # Of those that are unsorted or still in the socket.
        self._first_ns = self._last_ns = 0  # When the first and the last of them may have come.
        self.has_ended = self.is_overflowing = False

    @property
    def is_empty(self) -> bool:
        return not (self._unsorted or self._pieces)

    @property
    def is_needed(self) -> bool:
        """Whether some input is still held or late."""
        session = self._reader.session
        is_late = bool(self._late_bytes or (session is not None and session.late_since_ns))
        return is_late or not self.is_empty

    def note_pause(self, pause: Pause) -> None:
        """Take all input for late that has arrived so far, and has not begun to run."""
        session, probe = self._reader.session, self._reader.probe()
        if session is None or probe is None or self._gate is None:
            return
        session.late_since_ns = session.late_since_ns or pause.start_ns
        if not self._late_bytes:
            self._first_ns = pause.start_ns
        # The ages are asked first, so that they are those of bytes which are counted.
        now_ns, ages = self._gate.pauses.now_ns(), probe.ages()
        self._late_bytes = len(self._unsorted) + probe.unread_bytes(_FULL_BYTES)
        if ages is not None and not self._reader.is_heard:
            self._first_ns = max(self._first_ns, now_ns - ages.idle_ms * NS_PER_MS)
        self._last_ns = self._first_ns
        self.is_overflowing |= self._late_bytes >= _FULL_BYTES
        # With TLS, the last bytes of a client that has left are its close_notify.
        has_close_notify = self._reader.is_secure() and probe.has_peer_closed()
        if ages is not None and not (self.is_overflowing or has_close_notify):
            self._last_ns = max(self._first_ns, now_ns - ages.last_byte_ms * NS_PER_MS)

    def note_dry(self) -> None:
        """Take all further input for fresh."""
        self._late_bytes, self.is_overflowing = 0, False

    def keep(self, data: bytes) -> None:
        self._unsorted += data

    def sort(self) -> None:
        """Divide what was kept into late and fresh input, which then waits for the gate."""
        now_ns = 0
        if self._gate is not None:
            self._gate.look()
            now_ns = self._gate.pauses.now_ns()
        data, self._unsorted = self._unsorted, b""
        late_bytes = min(len(data), self._late_bytes)
        if self.is_overflowing:
            late_bytes = len(data)
        elif late_bytes and self._reader.is_secure():  # The socket has counted encrypted bytes.
            probe = self._reader.probe()
            late_bytes, self._late_bytes = len(data), probe.unread_bytes(1) if probe else 0
        else:
            self._late_bytes -= late_bytes
        last = late_bytes - 1 if late_bytes and not self._late_bytes else late_bytes
        self._add(data[:last], self._first_ns)
        self._add(data[last:late_bytes], self._last_ns)
        self._add(data[late_bytes:], now_ns)

    def _add(self, data: bytes, arrived_ns: int) -> None:
        if data:
            self._pieces.append(piece := _Piece(data, arrived_ns))
            if self._gate is not None:
                piece.is_waiting = self._gate.postpones(partial(self._end_wait, piece))

    def _end_wait(self, piece: _Piece) -> None:
        piece.is_waiting = False
        self._reader.pass_held_input()

    @property
    def can_pass(self) -> bool:
        """Whether the next piece may go on. A session first begins its late requests."""
        session = self._reader.session
        if session is None or not self._pieces or self._pieces[0].is_waiting:
            return False
        return not (session.late_since_ns and session.paused)

    def pass_on(self) -> None:
        """Feed the session all that may go on."""
        while self.can_pass and (session := self._reader.session) is not None:
            piece, gate = self._pieces.popleft(), self._gate
            is_late = (
                gate is not None and gate.pauses.waited_ms(piece.arrived_ns) > _RESUMING_MS
            )
            session.late_since_ns = piece.arrived_ns if is_late else 0
            self._reader.data_received(piece.data, has_waited=True)
        if self._reader.session is None:
            self._pieces.clear()
