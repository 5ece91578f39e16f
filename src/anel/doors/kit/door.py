"""A door as its node sees it, and the node as a door's factory sees it.

    registry  --factory-->  OpenDoor  --one a client-->  Session

A factory takes a `Host` and returns an `OpenDoor`. A session does no I/O: it is fed what its
client sent, and answers through its `Connection`.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Protocol, TypeAlias

from anel.config import NodeConfig
from anel.doors.kit.backend import Backend
from anel.env import Address
from anel.errors import AnelError
from anel.security.logins import Logins

Measure: TypeAlias = tuple[str, str, float]
"""A metric's name in `anel.doors.http.metrics.METRICS`, its label's value, its value."""


class Connection(Protocol):
    """One client's connection, as its session uses it."""

    @property
    def client(self) -> str:
        """The client's address, as people write it."""

    def is_secure(self) -> bool:
        """Return whether the client uses TLS."""

    def write(self, data: bytes) -> None:
        """Answer; the bytes leave with all others of this tick."""

    def close(self) -> None:
        """Close once everything written has left."""

    def abort(self) -> None:
        """Drop the connection at once."""

    @property
    def buffer_bytes(self) -> int:
        """What waits here: a request that has not come whole, answers that nobody reads."""


class Session(Protocol):
    """One client connection of a door."""

    @property
    def paused(self) -> bool:
        """The session wants no more bytes until some of its answers have been written."""

    @property
    def is_idle(self) -> bool:
        """Nothing is under way: the connection may be closed without losing an answer."""

    @property
    def is_stranger(self) -> bool:
        """The client has to log in, and has not: it makes room for others."""

    @property
    def is_receiving(self) -> bool:
        """A request is under way whose body the client is to send on."""

    @property
    def unfinished_bytes(self) -> int:
        """What is kept of a request that has not come whole."""

    def receive(self, data: bytes) -> None:
        """Take bytes from the client."""

    def input_ended(self) -> None:
        """The client has closed its side while something is under way; it may be dead."""

    def give_up(self, reason: AnelError) -> None:
        """Close; say why where that cannot pass for the answer to an earlier request."""

    def pause(self) -> None:
        """The client does not read its answers: start nothing new."""

    def resume(self) -> None:
        """The client reads again."""

    def closed(self) -> None:
        """The connection is gone; answers of what is under way are dropped."""


class Host(Protocol):
    """The node that opens a door."""

    @property
    def config(self) -> NodeConfig:
        """The node's settings."""

    @property
    def addresses(self) -> Mapping[str, Address]:
        """Where clients reach each door, by its name."""

    @property
    def release(self) -> str:
        """The version of Anel that it runs."""

    def draw(self, size: int, /) -> bytes:
        """Return so many bytes that nobody can foresee."""

    @property
    def logins(self) -> Logins:
        """Who may enter."""

    @property
    def backend(self) -> Backend:
        """What the door reads and writes through."""


@dataclass(frozen=True, kw_only=True, slots=True)
class OpenDoor:
    """A door that is about to serve.

    Attributes:
        session: Makes the session of one connection.
        connections_max: Past it a client gets `refusal` and is closed, unless one that is idle
            can make room.
        refusal: In the door's protocol: too many connections.
        idle_s_max: Connections that have nothing under way and were silent for this long, or
            up to half as long again, are closed; 0 keeps them.
        serves_half_closed: A client that ends its side (`nc -N`) still gets its answers; else
            the connection ends at once, and nobody works on for a client that has gone.
        reads_ahead: A client that does not read its answers is still read, unless its session
            is `paused`.
        measures: What the door counts, but for its connections.
        shared: What all its sessions share, for tests that look inside.
    """

    session: Callable[[Connection], Session]
    connections_max: int
    refusal: bytes = b""
    idle_s_max: float = 0
    serves_half_closed: bool = False
    reads_ahead: bool = False
    measures: Callable[[], Iterable[Measure]] = tuple
    shared: object = None
