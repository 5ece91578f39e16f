"""Opens the HTTP door."""

from collections.abc import Sequence
from functools import partial
from typing import Protocol

from anel.doors.http.backend import InspectedHost
from anel.doors.http.door import StatusDoor
from anel.doors.http.entrance import Entrance
from anel.doors.http.inspection.routes import Inspection
from anel.doors.http.machine import Machine, Siblings
from anel.doors.kit.door import OpenDoor
from anel.doors.kit.http_session import HttpSession
from anel.limits import HTTP_CONNECTIONS_MAX, HTTP_IDLE_S_MAX

_FULL = b"HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"


class HttpHost(InspectedHost, Protocol):
    """What the HTTP door needs from its node."""

    @property
    def names(self) -> Sequence[str]:
        """The node's host names."""

    @property
    def siblings(self) -> Siblings | None:
        """The other processes of the node's machine; None if it is the only one."""

    def wall_us(self) -> int:
        """Return the wall clock in microseconds since the Unix epoch."""


def open_door(host: HttpHost) -> OpenDoor:
    """Create a node's HTTP door."""
    host.admin.files.fit_downloads_to(host.config.limits.client_buffer_bytes)
    entrance = Entrance(host.backend)
    door = StatusDoor(
        host.admin,
        host.names,
        host.wall_us,
        entrance,
        host.activity.meter("http"),
        Inspection(host),
        None if host.siblings is None else Machine(host.siblings, host.logins.roles),
    )
    return OpenDoor(
        session=partial(HttpSession, door),
        connections_max=HTTP_CONNECTIONS_MAX,
        refusal=_FULL,
        idle_s_max=HTTP_IDLE_S_MAX,
        serves_half_closed=True,
        shared=door,
    )
