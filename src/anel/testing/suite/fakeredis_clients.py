"""Gives fakeredis's clients real connections to the ring, for the setting `anel_fakeredis`.

Every way to use fakeredis ends in one of its connection classes, so only their creation is hooked.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from typing import Any

from anel.testing.free_ports import HOST

_MIXIN = "FakeBaseConnectionMixin"  # A base of all connection classes.
# The arguments that only a fake connection takes, and those that describe another server.
_IGNORED = (
    *("client_class", "client_info", "lua_modules", "server_type", "version", "writer"),
    *("credential_provider", "password", "path", "ssl", "username"),
)


@contextmanager
def fakeredis_diverted(port: int) -> Iterator[None]:
    """Connect the clients of fakeredis to a loopback port.

    Raises:
        ImportError: fakeredis is not installed, or is too old.
    """
    bases = (
        import_module("fakeredis.aioredis").FakeRedis().connection_pool.connection_class.__mro__
    )
    mixin: Any = next((each for each in bases if each.__name__ == _MIXIN), None)
    if mixin is None:
        raise ImportError("this fakeredis is too old: install 2.20 or later")

    def create(fake: type, *, server: Any = None, connected: bool = True, **named: Any) -> Any:
        kept = {name: value for name, value in named.items() if not name.startswith(_IGNORED)}
        connection = _real_class(fake)(**kept | {"host": HOST, "port": port})
        connection.is_up = lambda: connected if server is None else server.connected
        return connection

    mixin.__new__ = staticmethod(create)
    try:
        yield
    finally:  # Python cannot give a class the `__new__` of `object` back.
        mixin.__new__ = staticmethod(lambda fake, *_, **__: object.__new__(fake))


@cache
def _real_class(fake: type) -> type:
    """Return the class of redis-py or valkey-py that a fake one imitates, with a switch.

    Tests turn a `FakeServer` off with `connected = False`, and expect a `ConnectionError`.
    """
    real: Any = next(each for each in fake.__mro__ if each.__name__ == "Connection")
    error = import_module(real.__module__.partition(".")[0]).ConnectionError

    def send_packed_command(self: Any, *arguments: Any, **named: Any) -> Any:
        if not self.is_up():
            raise error("FakeRedis is emulating a connection error.")
        return real.send_packed_command(self, *arguments, **named)

    return type(real.__name__, (real,), {"send_packed_command": send_packed_command})
