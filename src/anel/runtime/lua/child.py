"""The process that runs scripts, one after another, and lets none see what another left.

Nothing in Lua stops a script that catches its errors, so the system does: an alarm ends this
process, wherever the script is. The node begins another one.

::

    node  -> here   Job
    here  -> node   (CALL, words)      and back the reply, as RESP version 2 until SETRESP
                    (LOG, level, text)
                    (DONE, reply)      as bytes for the client
"""

import math
import os
import signal
import socket
import struct
import sys
from collections.abc import Callable
from hashlib import sha1
from pathlib import Path
from typing import Any

import msgspec
from lupa.lua51 import LuaMemoryError, LuaRuntime

from anel.runtime.lua.frames import CALL, DONE, LOG, SETRESP, SIZE, Job, framed

_LOGGED_MAX = 100  # Lines of one script.
_LINE_BYTES_MAX = 1_024
_LEFT_BYTES_MAX = 4 << 20
_HERE = Path(__file__).parent
_LIBRARIES = (_HERE / "libraries.lua").read_bytes()
_REDIS = (_HERE / "redis.lua").read_bytes()
_BITS = 0xFFFFFFFF
_ONES = float(3 << 51)
_DOUBLE, _TWO_U32 = struct.Struct("<d"), struct.Struct("<2I")
_OUT_OF_MEMORY = b"-ERR the script needs more memory than a script may use\r\n"


class Words:
    """Strings as Lua takes them one by one."""

    def __init__(self, words: tuple[bytes, ...]) -> None:
        self.count = len(words)
        self.at = words.__getitem__


def _signed(value: int) -> int:
    value &= _BITS
    return value - (1 << 32) if value >> 31 else value


_OPERATIONS: dict[bytes, Callable[[int, int], int]] = {
    b"tobit": lambda value, _: value,
    b"bnot": lambda value, _: ~value,
    b"bswap": lambda value, _: int.from_bytes(value.to_bytes(4, "little"), "big"),
    b"lshift": lambda value, by: value << (by & 31),
    b"rshift": lambda value, by: value >> (by & 31),
    b"arshift": lambda value, by: _signed(value) >> (by & 31),
    b"rol": lambda value, by: value << (by & 31) | value >> (32 - (by & 31)),
    b"ror": lambda value, by: value >> (by & 31) | value << (32 - (by & 31)),
    b"band": lambda value, other: value & other,
    b"bor": lambda value, other: value | other,
    b"bxor": lambda value, other: value ^ other,
}


def _whole(value: float) -> int:
    """Return the low 32 bits of a number as Lua BitOp does: of a sum whose last bit counts ones."""
    low, _ = _TWO_U32.unpack(_DOUBLE.pack(value + _ONES))
    return int(low)


def bits(name: bytes, value: float, other: float) -> int:
    """Do one of the operations on 32 bits."""
    return _signed(_OPERATIONS[name](_whole(value), _whole(other)))


def float_bytes(form: bytes, value: float) -> bytes:
    """Write a number as the system's `float` or `double`; big-endian unless said otherwise."""
    form = form.rjust(2, b">")
    try:
        return struct.pack(form, value)
    except OverflowError:
        return struct.pack(form, math.copysign(math.inf, value))


def float_from(form: bytes, value: bytes) -> float:
    """Read what `float_bytes` has written."""
    number: float = struct.unpack(form.rjust(2, b">"), value)[0]
    return number


class Node:
    """The node, at the other end of a socket."""

    def __init__(self, link: socket.socket) -> None:
        self._link = link
        self._file = link.makefile("rb")

    def take(self) -> bytes:
        """Take a message; without the node there is nothing left to do."""
        head = self._file.read(SIZE.size)
        if len(head) < SIZE.size:
            os._exit(0)
        return self._file.read(SIZE.unpack(head)[0])

    def give(self, *message: object) -> None:
        """Send a message."""
        try:
            self._link.sendall(framed(msgspec.msgpack.encode(message)))
        except OSError:
            os._exit(0)

    def call(self, *words: bytes) -> bytes:
        """Have a command run."""
        self.give(CALL, words)
        return self.take()


def _hidden(*_: object) -> Any:
    raise AttributeError("not for scripts")


def _shown(found: object, name: Any, is_setting: bool) -> Any:
    """Let Lua see the parts of `Words` and nothing else of Python."""
    name = name.decode() if isinstance(name, bytes) else name
    return name if isinstance(found, Words) and name in {"count", "at"} else _hidden()


class Interpreter:
    """Lua with what Redis gives its scripts."""

    def __init__(self, node: Node, job: Job) -> None:
        self._node = node
        self._logged = 0
        self._lua = lua = LuaRuntime(
            encoding=None,
            source_encoding="latin-1",
            register_eval=False,
            register_builtins=False,
            attribute_filter=_shown,
            max_memory=job.memory,
        )
        native = lua.table_from(
            {
                # A table, since Lua unpacks no more than some 8,000 values.
                b"call": lambda words: node.call(*words.values()),
                b"setresp": lambda version: node.call(SETRESP, b"%d" % version),
                b"seed": lambda: int.from_bytes(os.urandom(4)),
                b"log": self._log,
                b"sha1hex": lambda text: sha1(text, usedforsecurity=False).hexdigest().encode(),
                b"bits": bits,
                b"float": float_bytes,
                b"number": float_from,
            }
        )
        self._play = lua.execute(_REDIS, native, lua.execute(_LIBRARIES, native), job.version)

    @property
    def is_worn(self) -> bool:
        """What scripts left takes memory that the next one may need."""
        return bool(self._lua.get_memory_used() > _LEFT_BYTES_MAX)

    def run(self, job: Job) -> bytes:
        """Run a script; its reply."""
        self._logged = 0
        reply: bytes = self._play(
            job.script, Words(job.keys), Words(job.arguments), job.null, job.only_compiles
        )
        return reply

    def _log(self, level: float, text: bytes) -> None:
        self._logged += 1
        if self._logged <= _LOGGED_MAX:
            self._node.give(LOG, int(level), text[:_LINE_BYTES_MAX])


def main() -> None:
    """Run what the node sends over the socket with the given number."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the node.
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    node = Node(socket.socket(fileno=int(sys.argv[1])))
    interpreter = None
    while True:
        job = msgspec.msgpack.decode(node.take(), type=Job)
        signal.setitimer(signal.ITIMER_REAL, job.seconds)
        try:
            if interpreter is None or interpreter.is_worn:
                interpreter = Interpreter(node, job)
            reply = interpreter.run(job)
        except (LuaMemoryError, MemoryError):
            interpreter, reply = None, _OUT_OF_MEMORY
        signal.setitimer(signal.ITIMER_REAL, 0)
        node.give(DONE, reply)


if __name__ == "__main__":
    main()
