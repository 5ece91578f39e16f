"""The imagined network: who listens where, who connects to whom, and what gets through.

    connect   --SYN-->  port: listening, or a reset      a lost or cut SYN is sent again after
              <--ack--  both ends begin                  1 s, 2 s, 4 s ..., as kernels do
    cut       one way or both: bytes wait and go on after the mending, or the sender gives up
    power     a machine without power answers nothing; when it is back, resets for what it lost

Every delivery goes into `digest`: (time, end, bytes so far, their checksum).
"""

import asyncio  # determinism: its types only, the loop is our own
from collections import deque
from collections.abc import Callable
from struct import Struct
from zlib import crc32

from anel.env import Address
from anel.errors import ConfigurationError
from tests.kit.streams.connection import Endpoint
from tests.kit.streams.faults import NO_STREAM_FAULTS, Fates, StreamWeather
from tests.kit.streams.loop import MS, StreamLoop
from tests.kit.streams.processor import Processor

type ProtocolFactory = Callable[[], asyncio.Protocol]

FIRST_FREE_PORT = 40_000
SYN_AGAIN_MS = 1_000
BACKLOG = 1024
COMPLAINTS_MAX = 100
_DELIVERY = Struct(">QQQI")


class Port:
    """A taken address: it refuses until it listens, and keeps who comes until it accepts."""

    def __init__(self, network: Network, address: Address) -> None:
        self._network = network
        self._factory: ProtocolFactory | None = None
        self._backlog: deque[Endpoint] = deque()
        self._is_listening = False
        self.address = address

    # What the shell asks of a bound socket.

    def getsockname(self) -> Address:
        """Return the address."""
        return self.address

    def listen(self, _: int = BACKLOG) -> None:
        """Let connections come; they wait until somebody accepts them."""
        self._is_listening = True

    def close(self) -> None:
        """Give the address back, and reset who waits."""
        self._is_listening = False
        self._factory = None
        self._network.release(self)
        for end in self._backlog:
            end.abort()
        self._backlog.clear()

    # What the network asks.

    @property
    def has_room(self) -> bool:
        """A connection may come."""
        return self._is_listening and len(self._backlog) < BACKLOG

    def accept_with(self, factory: ProtocolFactory) -> None:
        """Accept from now on."""
        self._is_listening = True
        self._factory = factory
        while self._backlog:
            self._begin(self._backlog.popleft())

    def come(self, end: Endpoint) -> None:
        """Take a new connection."""
        self._backlog.append(end)
        if self._factory is not None:
            self._begin(self._backlog.popleft())

    def _begin(self, end: Endpoint) -> None:
        assert self._factory is not None
        if not end.is_closed:
            end.begin(self._factory())


class Attempt:
    """One connect that is under way.

    Attributes:
        answer: What its caller waits for.
        there: Fates of what goes to the target, and
        back: of what comes from it.
    """

    def __init__(self, network: Network, source: str, target: Address, number: int) -> None:
        self._network = network
        self._tries = 0
        self.source = source
        self.target = target
        self.answer: asyncio.Future[Endpoint] = network.loop.create_future()
        self.there = Fates(network.seed, source, target[0], number)
        self.back = Fates(network.seed, target[0], source, number)
        self.factory: ProtocolFactory

    def start(self) -> None:
        """Send the first packet, and again until something comes of it."""
        network = self._network
        if self.answer.done():
            return
        fate = self.there.next()
        self._tries += 1
        if fate.late < network.weather.lost:
            self._start_again()
        else:
            is_refused = fate.reset < network.weather.refuse
            network.loop.at(network.arrival(self.there), lambda: self._reach(is_refused))

    def _start_again(self) -> None:
        loop = self._network.loop
        loop.at(loop.now_ns + (SYN_AGAIN_MS * MS << min(self._tries - 1, 5)), self.start)

    def _reach(self, is_refused: bool) -> None:
        """The target's machine answers, if it is heard: with a reset or by accepting."""
        network = self._network
        if network.is_cut(self.source, self.target[0]):
            self._start_again()
            return
        port = network.port(self.target)
        if port is None or not port.has_room or is_refused:
            network.loop.at(network.arrival(self.back), self._refused)
            return
        near, far = network.ends(self)
        port.come(far)
        network.loop.at(network.arrival(self.back), lambda: self._accepted(near))

    def _refused(self) -> None:
        if self._network.is_cut(self.target[0], self.source):
            self._start_again()
        elif not self.answer.done():
            self.answer.set_exception(ConnectionRefusedError("nobody listens there"))

    def _accepted(self, near: Endpoint) -> None:
        """The answer arrives: this end begins, unless its caller has given up."""
        loop = self._network.loop
        if near.is_closed:  # The other end was reset before this one had begun.
            self._refused()
        elif self._network.is_cut(self.target[0], self.source):
            loop.at(loop.now_ns + SYN_AGAIN_MS * MS, lambda: self._accepted(near))
        elif self.answer.done() or near.is_gone:
            near.abort()
        else:
            near.begin(self.factory())
            self.answer.set_result(near)


class Network:
    """All machines' connections.

    Args:
        loop: Whose time they take.
        seed: Of everyone's fate.

    Attributes:
        weather: How connections behave from now on.
        digest: Of every delivery so far.
        complaints: Promises of byte streams that were broken.
        processors: By host, for the machines whose work takes time.
    """

    def __init__(self, loop: StreamLoop, seed: int) -> None:
        self.loop = loop
        self.seed = seed
        self.weather: StreamWeather = NO_STREAM_FAULTS
        self.digest = 0
        self.bytes_delivered = 0
        self.complaints: list[str] = []
        self.processors: dict[str, Processor] = {}
        self._ports: dict[Address, Port] = {}
        self._ends: dict[Endpoint, None] = {}
        self._stuck: dict[Endpoint, None] = {}
        self._cut: dict[tuple[str, str], None] = {}
        self._dark: dict[str, None] = {}
        self._links: dict[tuple[str, str], int] = {}
        self._free_ports: dict[str, int] = {}
        self._ends_made = 0

    # Ports and connections.

    def bind(self, setting: str, address: Address) -> Port:
        """Take an address; port 0 takes a free one.

        Raises:
            ConfigurationError: It is taken.
        """
        host, number = address
        address = (host, number or self._free_port(host))
        if address in self._ports:
            raise ConfigurationError(f"{setting}: {host}:{number} is taken")
        port = self._ports[address] = Port(self, address)
        return port

    def release(self, port: Port) -> None:
        """Let an address be taken again."""
        if self._ports.get(port.address) is port:
            del self._ports[port.address]

    async def connect(self, source: str, target: Address, factory: ProtocolFactory) -> Endpoint:
        """Connect a machine to an address.

        Raises:
            ConnectionRefusedError: Nobody listens there.
        """
        number = self._links.get((source, target[0]), 0) + 1
        self._links[source, target[0]] = number
        attempt = Attempt(self, source, target, number)
        attempt.factory = factory
        attempt.start()
        answer = attempt.answer
        try:
            return await answer
        except asyncio.CancelledError:
            if answer.done() and not answer.cancelled() and answer.exception() is None:
                answer.result().abort()
            raise

    # What an attempt asks.

    def port(self, address: Address) -> Port | None:
        """Return the port at an address, if it is taken."""
        return self._ports.get(address)

    def arrival(self, fates: Fates) -> int:
        """Return when a packet that leaves now arrives."""
        weather = self.weather
        span = weather.delay_us_max - weather.delay_us_min
        delay_us = weather.delay_us_min + fates.next().delay * span
        return self.loop.now_ns + int(delay_us * 1000)

    def ends(self, attempt: Attempt) -> tuple[Endpoint, Endpoint]:
        """Make both ends of a connection, the caller's first."""
        own = (attempt.source, self._free_port(attempt.source))
        near = self._end(own, attempt.target, attempt.there)
        far = self._end(attempt.target, own, attempt.back)
        near.other, far.other = far, near
        return near, far

    def _end(self, own: Address, peer: Address, fates: Fates) -> Endpoint:
        self._ends_made += 1
        end = Endpoint(self, self._ends_made, own, peer, fates)
        self._ends[end] = None
        return end

    def _free_port(self, host: str) -> int:
        number = self._free_ports.get(host, FIRST_FREE_PORT)
        self._free_ports[host] = number + 1
        return number

    # Trouble.

    def cut(self, source: str, destination: str) -> None:
        """Let nothing through from one machine to another."""
        self._cut[source, destination] = None

    def heal(self) -> None:
        """Mend every cut."""
        self._cut.clear()
        self._try_stuck()

    def power_off(self, host: str) -> None:
        """Let a machine fall silent: nobody hears that its connections are gone."""
        self._dark[host] = None
        for end in self.ends_of(host):
            end.is_gone = True

    def power_on(self, host: str) -> None:
        """Let a machine answer again, with resets for what it had before."""
        self._dark.pop(host, None)
        self._try_stuck()

    def is_cut(self, source: str, destination: str) -> bool:
        """Return whether nothing gets from one machine to another just now."""
        return (source, destination) in self._cut or (
            bool(self._dark) and (destination in self._dark or source in self._dark)
        )

    def ends_of(self, host: str) -> list[Endpoint]:
        """List the open ends at one machine."""
        return [end for end in self._ends if end.own[0] == host]

    def stuck(self, end: Endpoint) -> None:
        """Remember an end that waits for a link to be mended."""
        self._stuck[end] = None

    def _try_stuck(self) -> None:
        stuck = list(self._stuck)
        self._stuck.clear()
        for end in stuck:
            end.try_again()

    # Counting.

    def delivered(self, end: Endpoint, size: int, crc: int) -> None:
        """Count what an end's protocol was given."""
        self.bytes_delivered += size
        told = _DELIVERY.pack(self.loop.now_ns, end.number, self.bytes_delivered, crc)
        self.digest = crc32(told, self.digest)

    def ended(self, end: Endpoint) -> None:
        """Forget an end."""
        self._ends.pop(end, None)

    def complain(self, text: str) -> None:
        """Note a broken promise."""
        if len(self.complaints) < COMPLAINTS_MAX:
            self.complaints.append(text)
