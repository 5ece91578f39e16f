"""The interface through which a node gets time, randomness, links and timers.

A node never touches a clock, a socket, a thread or a source of randomness by itself.
`anel.runtime` implements this interface for real processes, and `anel.simulation` for simulated
ones.
"""

from collections.abc import Callable
from random import Random
from typing import NewType, Protocol

NodeId = NewType("NodeId", bytes)
"""A node's name for life: 16 bytes (a UUID), never reused, unlike its address."""

type Address = tuple[str, int]
"""Host and port of a node's internode listener."""

type Callback = Callable[[], None]


def short(node: NodeId) -> str:
    """Write a node id as people see it in logs: its first eight hexadecimal digits."""
    return node[:4].hex()


def address_text(address: Address) -> str:
    """Write an address as HOST:PORT, an IPv6 host in brackets."""
    host, port = address
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


class Timer(Protocol):
    """A scheduled callback."""

    def cancel(self) -> None:
        """Cancel the callback; harmless if it has already run."""


class Env(Protocol):
    """A node's environment, real or simulated. All callbacks run on the node's one thread."""

    @property
    def random(self) -> Random:
        """The node's only source of randomness."""

    def now_ns(self) -> int:
        """Return the monotonic time in nanoseconds: good for intervals, meaningless as a date."""

    def uptime_ns(self) -> int:
        """Return a monotonic time that goes on while the machine is suspended."""

    def wall_us(self) -> int:
        """Return the wall clock in microseconds since the Unix epoch; it may jump."""

    def send(self, peer: NodeId, message: bytes) -> bool:
        """Queue a message for a peer; messages are batched per loop tick.

        They keep their order within each lane of the link (`anel.internode.lanes`).

        Returns:
            False when nothing was queued: there is no link, or its queue is full. True does not
            guarantee delivery.
        """

    def prepare_reply(self, peer: NodeId, message: bytes) -> Callback:
        """Return a function that sends a small message, and that any thread may call.

        It may spare the node's own thread a wake-up. The message may pass earlier ones, and be lost.
        """

    def is_linked(self, peer: NodeId) -> bool:
        """Return whether a link to a peer is open; it may be one whose packets are lost."""

    def flush(self) -> None:
        """Send the queued messages now, because the tick will not end soon."""

    def learn(self, peer: NodeId, address: Address) -> None:
        """Remember where a peer listens and keep a link to it open from now on."""

    def forget(self, peer: NodeId) -> None:
        """Drop the link to a peer and stop dialling it."""

    def dial(self, address: Address) -> None:
        """Try once to reach an address whose node id is unknown (a seed).

        When it answers, the environment calls the node's `link_up(peer, address)`.
        """

    def try_route(
        self, peer: NodeId, helper: NodeId | None, done: Callable[[bool], None]
    ) -> None:
        """Find out whether a peer answers through a helper, or directly if that is None.

        The link is not affected. `done` is called once, after a few seconds at the latest.
        """

    def set_route(self, peer: NodeId, helper: NodeId | None, *, is_working: bool) -> None:
        """Lead the link to a peer through a helper from now on, or directly if that is None.

        No message on the former route arrives after one on the new route. The link breaks and
        returns, which may be avoided if the former route `is_working`.
        """

    def set_timer(self, delay_ms: int, callback: Callback) -> Timer:
        """Run a callback once, `delay_ms` from now."""

    def post(self, callback: Callback) -> None:
        """Run a callback soon, after what runs now has returned."""

    def report_bug(self, error: Exception) -> None:
        """Report an unexpected exception that the node has survived.

        A real node logs its traceback, and a simulation fails with it.
        """
