"""Decides whether scripts run under the filter on system calls, by running a fixed script there.

Another Python or C library may need a call that the filter refuses, and a container may forbid
filters. The trial comes before any user's script, and its verdict stands until the node stops.

Source: docs/design/security.md#confining-lua.
"""

import asyncio
from collections.abc import Callable

from anel.data.redis_rows import digest_of
from anel.doors.resp.protocol.versions import REDIS_VERSION
from anel.errors import AnelError, InternalError
from anel.limits import RESP_SCRIPT_BYTES_MAX
from anel.runtime.lua.frames import Job
from anel.runtime.lua.process import LuaProcess, Task
from anel.system.confinement import obstacle

# Every job sets the timers. This one also has errors, every library, a large allocation and calls.
_TEXT = b"""
assert(not pcall(error, 'of Lua') and not pcall(redis.log, 0/0, 'of Python'))
assert(cjson.decode(cjson.encode({1.5}))[1] == cmsgpack.unpack(cmsgpack.pack(1.5)))
assert(struct.unpack('d', struct.pack('d', 1.5)) == 1.5 and bit.bxor(5, 1) == 4)
assert(math.random() < 1 and #redis.sha1hex(string.rep('x', 2^20)) == 40)
redis.call('PING')
return redis.call('PING')
"""
_PONG = b"+PONG\r\n"
_JOB = Job(
    digest_of(_TEXT), (), (), b"$-1\r\n", REDIS_VERSION.encode(), 10, RESP_SCRIPT_BYTES_MAX
)
# Whether each attempt has the filter. The filter is to blame only if the script fails under it
# twice and then works without it; a machine that is short of memory must not turn it off.
_ATTEMPTS = (True, True, False)


class Trial:
    """Runs the fixed script until it works.

    Args:
        done: Gets the process in which it has worked, or else the last attempt's error.

    Attributes:
        obstacle: Why that process has no filter, if it has none.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, done: Callable[[LuaProcess | AnelError], None]
    ) -> None:
        self._loop, self._done = loop, done
        self.obstacle = obstacle()
        self._attempts = [False] if self.obstacle else list(_ATTEMPTS)
        self._process: LuaProcess | None = None

    def run(self) -> None:
        try:
            self._process = LuaProcess(self._loop, is_confined=self._attempts.pop(0))
        except AnelError as refusal:
            self._done(refusal)
        else:
            self._process.run(Task(_JOB, _TEXT, lambda _: _PONG, self._on_reply))

    def close(self) -> None:
        if self._process is not None:
            self._process.close()

    def _on_reply(self, reply: bytes | AnelError) -> None:
        process, self._process = self._process, None
        assert process is not None
        if reply == _PONG:
            self._done(process)
            return
        process.close()
        reason = process.last_words or (
            reply.text if isinstance(reply, AnelError) else reply.decode("latin-1").strip()
        )
        if self._attempts:
            self.obstacle = f"a trial under the filter failed: {reason}"
            self.run()
        else:
            self._done(InternalError(f"Lua does not work on this node: {reason}"))
