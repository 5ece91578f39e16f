"""One end of an imagined TCP connection: an asyncio transport over chunks that take their time.

    write -> waiting --window--> under way --delay--> unread --reading--> data_received
             pause_writing       cut anywhere,        while the protocol
             above its limit     late, or reset       does not read

Bytes arrive in order, once, and in other pieces than they were written in. What is under way or
unread is bounded by the window, so a reader that stops stops its writer. Each chunk carries the
checksum of all bytes before its end, and the other end checks what it hands over against it.

An end goes in one of these ways: closed (all waiting bytes leave first), aborted, reset from
without, given up (no answer for long), or gone with its machine, which tells nobody: the other
end is then half open until it sends something.
"""

import asyncio  # determinism: its transports' interface only
from collections import deque
from enum import Enum
from typing import Any, NamedTuple, Protocol
from zlib import crc32

from anel.env import Address
from anel.system.sockets import Ages
from tests.kit.streams.faults import Fates, StreamWeather
from tests.kit.streams.loop import MS, StreamLoop
from tests.kit.streams.processor import Processor

HIGH_WATER_BYTES = 64 * 1024  # asyncio's own default.
GIVE_UP_MS = 20_000  # Kernels try for longer; a run has not the time.
AGAIN_MS_MAX = 200  # How long after a cut was mended the next try comes.


class Net(Protocol):
    """What an end asks of the network that it is part of."""

    loop: StreamLoop
    weather: StreamWeather
    processors: dict[str, Processor]

    def is_cut(self, source: str, destination: str) -> bool:
        """Return whether nothing gets from one machine to another just now."""

    def stuck(self, end: Endpoint) -> None:
        """Learn of an end whose bytes do not get through, to try again after a mending."""

    def delivered(self, end: Endpoint, size: int, crc: int) -> None:
        """Count bytes that an end's protocol was given, and their checksum so far."""

    def ended(self, end: Endpoint) -> None:
        """Forget an end."""

    def complain(self, text: str) -> None:
        """Note that a promise of byte streams was broken."""


class Stage(Enum):
    """How far an end's life is."""

    OPEN = 1
    CLOSING = 2  # What waits leaves; nothing is read any more.
    CLOSED = 3


class Chunk(NamedTuple):
    """Bytes under way. An empty one is the end of the stream."""

    at_ns: int
    data: bytes
    crc: int


class Endpoint(asyncio.Transport):
    """One end of a connection.

    Args:
        net: The network.
        number: Of this end, for digests and complaints.
        own: Its address.
        peer: The other end's.
        fates: Of the chunks that it sends.

    Attributes:
        other: The other end.
        is_gone: Its machine lost power: it says nothing any more.
    """

    def __init__(
        self, net: Net, number: int, own: Address, peer: Address, fates: Fates
    ) -> None:
        super().__init__()
        self._net = net
        self._loop = net.loop
        self._fates = fates
        self._protocol: asyncio.Protocol | None = None
        self._stage = Stage.OPEN
        self._waiting = bytearray()
        self._high, self._low = HIGH_WATER_BYTES, HIGH_WATER_BYTES // 4
        self._is_stalled = False
        self._under_way: deque[Chunk] = deque()
        self._flight_bytes = 0  # Under way, or unread at the other end.
        self._sent_crc = 0
        self._is_stuck = False
        self._is_broken = False
        self._tries = 0
        self._unacknowledged = 0
        self._is_reading = True
        self._is_read_due = False
        self._unread: deque[Chunk] = deque()
        self._read_crc = 0
        self._sent_ns = self._received_ns = self._loop.now_ns
        self.number = number
        self.own = own
        self.peer = peer
        self.other: Endpoint
        self.is_gone = False

    def begin(self, protocol: asyncio.Protocol) -> None:
        """Give the end to its protocol."""
        self._protocol = protocol
        protocol.connection_made(self)
        self._hand_over()

    # What asyncio promises of a transport.

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return an address, or what stands for the kernel's knowledge of the socket."""
        return {"peername": self.peer, "sockname": self.own, "probe": self}.get(name, default)

    def get_protocol(self) -> asyncio.BaseProtocol:
        """Return the protocol."""
        assert self._protocol is not None
        return self._protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Give the end to another protocol."""
        assert isinstance(protocol, asyncio.Protocol)
        self._protocol = protocol

    @property
    def is_closed(self) -> bool:
        """Nothing comes or goes any more."""
        return self._stage is Stage.CLOSED

    def is_closing(self) -> bool:
        """Return whether it is closing or closed."""
        return self._stage is not Stage.OPEN

    def is_reading(self) -> bool:
        """Return whether the protocol is given what arrives."""
        return self._is_reading and self._stage is Stage.OPEN

    def pause_reading(self) -> None:
        """Keep what arrives until `resume_reading`."""
        self._is_reading = False

    def resume_reading(self) -> None:
        """Hand over what has come meanwhile, soon."""
        if self._stage is Stage.OPEN and not self._is_reading:
            self._is_reading = True
            self._loop.call_soon(self._hand_over)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set where writers are told to wait, and where to go on."""
        if high is None:
            high = HIGH_WATER_BYTES if low is None else 4 * low
        self._high, self._low = high, high // 4 if low is None else low
        self._stall_or_go()

    def get_write_buffer_limits(self) -> tuple[int, int]:
        """Tell both limits."""
        return self._low, self._high

    def get_write_buffer_size(self) -> int:
        """Return what waits to leave."""
        return len(self._waiting)

    def can_write_eof(self) -> bool:
        """Half a connection cannot be closed here."""
        return False

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Send bytes, in order, when the other end has room."""
        if self._stage is not Stage.OPEN or not data:
            return
        processors = self._net.processors
        if self.own[0] in processors and self.peer[0] not in processors:
            processors[self.own[0]].charge_reply(data)
        self._waiting += data
        self._sent_ns = self._loop.now_ns
        self._send()
        self._stall_or_go()

    def close(self) -> None:
        """Close once what waits has left."""
        if self._stage is Stage.OPEN:
            self._stage = Stage.CLOSING
            self._unread.clear()
            if not self._waiting:
                self._finish()

    def abort(self) -> None:
        """Close at once; the other end hears of it in one of two ways, as from real kernels."""
        if self._stage is Stage.CLOSED:
            return
        self._waiting.clear()
        if not self.is_gone:
            if self._fates.next().end < 0.5:
                self._under_way.clear()
                self._tell_reset()
            else:
                self._send_chunk(b"")
        self._close_soon(None)

    # What `anel.system.sockets.Probe` asks.

    def has_peer_closed(self) -> bool:
        return self.is_closed or any(not chunk.data for chunk in self._unread)

    def unread_bytes(self, bytes_max: int) -> int:
        return min(bytes_max, sum(len(chunk.data) for chunk in self._unread))

    def ages(self) -> Ages:
        now_ns = self._loop.now_ns
        return Ages((now_ns - self._sent_ns) // MS, (now_ns - self._received_ns) // MS)

    # Sending.

    def _send(self) -> None:
        """Put on the way what the window has room for."""
        room = self._net.weather.window_bytes - self._flight_bytes
        waiting = self._waiting
        while waiting and room > 0 and not (self._is_broken or self.is_gone):
            size = min(room, len(waiting))
            fate = self._fates.next()
            weather = self._net.weather
            if fate.reset < weather.reset:
                self.break_()
                return
            if fate.end < weather.split:
                size = 1 + int(fate.end / weather.split * size)
            data = bytes(waiting[:size])
            del waiting[:size]
            self._flight_bytes += size
            room -= size
            self._sent_crc = crc32(data, self._sent_crc)
            delay = weather.delay_us_max - weather.delay_us_min
            delay_ns = int((weather.delay_us_min + fate.delay * delay) * 1000)
            if fate.late < weather.late:
                delay_ns += int(fate.late / weather.late * weather.late_ms_max * MS)
            self._send_chunk(data, delay_ns)
        if self._stage is Stage.CLOSING and not waiting:
            self._finish()

    def _send_chunk(self, data: bytes, delay_ns: int = 0) -> None:
        """Let bytes arrive after a delay, and after all that left before them."""
        at_ns = self._loop.now_ns + max(delay_ns, self._net.weather.delay_us_min * 1000)
        under_way = self._under_way
        if under_way and under_way[-1].at_ns >= at_ns:
            at_ns = under_way[-1].at_ns
        under_way.append(Chunk(at_ns, data, self._sent_crc))
        self._loop.at(at_ns, self._arrive)

    def _finish(self) -> None:
        if not (self.is_gone or self._is_broken):
            self._send_chunk(b"")
        self._close_soon(None)

    def _arrive(self) -> None:
        """Hand chunks whose time has come to the other end, unless nothing gets through."""
        under_way, other, now_ns = self._under_way, self.other, self._loop.now_ns
        if self._is_stuck or not under_way or under_way[0].at_ns > now_ns:
            return
        if self._net.is_cut(self.own[0], self.peer[0]):
            self._wait_for_mending()
            return
        while under_way and under_way[0].at_ns <= now_ns:
            other.take(under_way.popleft())

    def _wait_for_mending(self) -> None:
        self._is_stuck = True
        self._tries += 1
        tries = self._tries
        self._net.stuck(self)

        def give_up() -> None:
            if self._is_stuck and self._tries == tries:
                self.lose(TimeoutError("no answer for long"))

        self._loop.at(self._loop.now_ns + GIVE_UP_MS * MS, give_up)

    def try_again(self) -> None:
        """Send all that got stuck once more: a link was mended."""
        self._acknowledge(0)
        if not self._is_stuck:
            return
        self._is_stuck = False
        at_ns = self._loop.now_ns + int(self._fates.next().delay * AGAIN_MS_MAX * MS) + MS
        late = [chunk._replace(at_ns=max(at_ns, chunk.at_ns)) for chunk in self._under_way]
        self._under_way.clear()
        self._under_way.extend(late)
        for chunk in late:
            self._loop.at(chunk.at_ns, self._arrive)

    def acknowledged(self, size: int) -> None:
        """The other end has read so many bytes: as many more may leave."""
        self._flight_bytes -= size
        if self._waiting:
            self._loop.call_soon(self._go_on)

    def _go_on(self) -> None:
        if self._stage is not Stage.CLOSED:
            self._send()
            self._stall_or_go()

    def _stall_or_go(self) -> None:
        protocol, size = self._protocol, len(self._waiting)
        if protocol is None or self._stage is not Stage.OPEN:
            return
        if not self._is_stalled and size > self._high:
            self._is_stalled = True
            protocol.pause_writing()
        elif self._is_stalled and size <= self._low:
            self._is_stalled = False
            protocol.resume_writing()

    # Receiving.

    def take(self, chunk: Chunk) -> None:
        """Take what has arrived; an end that is closed answers with a reset."""
        if self._stage is Stage.OPEN and not self.is_gone:
            self._unread.append(chunk)
            if chunk.data:
                self._received_ns = self._loop.now_ns
            if self._is_reading and self._protocol is not None:
                self._hand_over()
        elif chunk.data:
            self._tell_reset()

    def _hand_over(self) -> None:
        """Have the protocol read, as soon as its machine has time."""
        processor = self._net.processors.get(self.own[0])
        if processor is None:
            self._read()
        elif self._unread and not self._is_read_due:
            self._is_read_due = True
            processor.run(self._read)

    def _read(self) -> None:
        """Give the protocol what has arrived, while it reads."""
        self._is_read_due = False
        unread = self._unread
        while unread and self.is_reading() and self._protocol is not None:
            chunk = unread.popleft()
            if not chunk.data:
                if not self._protocol.eof_received():
                    self.close()
                return
            data = chunk.data
            while unread and unread[0].data:  # Kernels give what has come in one piece.
                chunk = unread.popleft()
                data += chunk.data
            self._read_crc = crc32(data, self._read_crc)
            if self._read_crc != chunk.crc:
                self._net.complain(f"connection {self.number}: bytes out of order")
            self._net.delivered(self, len(data), self._read_crc)
            self._acknowledge(len(data))
            self._feed(data)

    def _feed(self, data: bytes) -> None:
        """Hand over all that was read, in pieces if the protocol has a buffer of its own."""
        protocol = self._protocol
        if not isinstance(protocol, asyncio.BufferedProtocol):
            protocol.data_received(data)
            return
        while data:
            buffer = protocol.get_buffer(len(data))
            piece, data = data[: len(buffer)], data[len(buffer) :]
            buffer[: len(piece)] = piece
            protocol.buffer_updated(len(piece))

    def _acknowledge(self, size: int) -> None:
        size += self._unacknowledged
        if self._net.is_cut(self.own[0], self.peer[0]):
            self._unacknowledged = size
            self._net.stuck(self)
        elif size:
            self._unacknowledged = 0
            self.other.acknowledged(size)

    # Ending.

    def break_(self) -> None:
        """Break the connection from without: both ends hear of it, each in its time."""
        self.break_off()
        self.other.break_off()

    def break_off(self) -> None:
        """Let nothing through from here any more but the news that it is so."""
        self._is_broken = True
        self._under_way.clear()
        self._tell_reset()

    def _tell_reset(self) -> None:
        delay_ns = int(self._net.weather.delay_us_min * 1000 * (1 + self._fates.next().delay))
        self._loop.at(self._loop.now_ns + delay_ns, self._reset_arrives)

    def _reset_arrives(self) -> None:
        if self.other.is_closed:
            return
        if not self._net.is_cut(self.own[0], self.peer[0]):
            self.other.lose(ConnectionResetError("reset by the other end"))
        elif self._is_broken:  # What broke it answers each try of the other end.
            self._loop.at(self._loop.now_ns + AGAIN_MS_MAX * MS, self._reset_arrives)
        # Else nobody says it twice: the other end is half open until it sends something.

    def lose(self, error: Exception | None) -> None:
        """End at once, for a reason from without."""
        if self._stage is not Stage.CLOSED:
            self._close_soon(error)

    def _close_soon(self, error: Exception | None) -> None:
        self._stage = Stage.CLOSED
        self._waiting.clear()
        self._unread.clear()
        self._loop.call_soon(self._closed, error)

    def _closed(self, error: Exception | None) -> None:
        self._net.ended(self)
        if self._protocol is not None:
            self._protocol.connection_lost(error)
