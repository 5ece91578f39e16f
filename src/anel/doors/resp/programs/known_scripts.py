"""Python versions of the Lua scripts that common clients send, looked up by SHA-1.

redis-py sends EVALSHA for its locks, and SCRIPT LOAD after a NOSCRIPT error. kombu, Celery's
transport, sends two scripts for expiring queues. phpredis, which locks PHP's sessions, falls back
to EVAL, and django-redis sends EVAL from the start. The tests compute the digests from the
installed redis-py, whose release 8.2 changed two scripts.

Source: redis-py's documentation of `Lock`, django-redis's of `incr`, and what the clients send.
"""

import math
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import NamedTuple, TypeAlias

from anel.data.redis_rows import digest_of
from anel.doors.resp.programs.key_view import KeyView, RefusalError
from anel.doors.resp.programs.options import instant_ms
from anel.doors.resp.programs.types import counters, sets, sorted_sets
from anel.doors.resp.programs.types.sorted_set import ScoreRange, SortedSet
from anel.doors.resp.protocol.reply import ONE, ZERO, error

RunScript: TypeAlias = Callable[[KeyView, bytes, list[bytes]], bytes]
_UNKNOWN = error(
    "ERR this script is not supported by the node that would run it: upgrade all nodes"
)


class Script(NamedTuple):
    """A client library's Lua script that has a built-in implementation in Python.

    Attributes:
        run: Called with the view, the first key and the arguments.
        arguments: How many arguments it needs.
        calls: The commands that its text calls, which its caller must be allowed to run.
        step: The name of the program step that runs the script. Nodes that use payload format 1
            know only the first three scripts, and refuse a step name that they do not know.
        keys: How many keys it needs. Those after the first are passed before the arguments.
    """

    run: RunScript
    arguments: int
    calls: tuple[str, ...]
    step: bytes = b"eval"
    keys: int = 1


def _call(view: KeyView, step: Callable[[KeyView, list[bytes]], bytes], *words: bytes) -> bytes:
    """Run a command whose keyspace event has the command's name."""
    touch_count = len(view.touches)
    reply = step(view, list(words))
    if len(view.touches) > touch_count:
        view.name_events(words[0])
    return reply


def _holds(view: KeyView, key: bytes, token: bytes) -> bool:
    head = view.string(key)
    return head is not None and head.value == token


def release(view: KeyView, key: bytes, arguments: list[bytes]) -> bytes:
    """Delete the lock if it holds the token."""
    if not _holds(view, key, arguments[0]):
        return ZERO
    view.delete(key)
    return ONE


def extend(view: KeyView, key: bytes, arguments: list[bytes], *, may_end: bool) -> bytes:
    """Extend a held lock by some milliseconds, or reset its TTL if the flag is not "0"."""
    token, milliseconds, is_replaced = arguments[:3]
    head = view.string(key)
    if head is None or head.value != token or head.expire_at_ms is None:
        return ZERO
    base_ms = head.expire_at_ms if is_replaced == b"0" else view.now_ms
    return _expire(view, key, milliseconds, base_ms, may_end=may_end)


def reacquire(view: KeyView, key: bytes, arguments: list[bytes], *, may_end: bool) -> bytes:
    """Reset the lock's time to live if it holds the token."""
    if not _holds(view, key, arguments[0]):
        return ZERO
    return _expire(view, key, arguments[1], view.now_ms, may_end=may_end)


def _expire(
    view: KeyView, key: bytes, milliseconds: bytes, base_ms: int, *, may_end: bool
) -> bytes:
    ends_ms = instant_ms(milliseconds, 1, base_ms, "pexpire")
    if isinstance(ends_ms, bytes):
        return ends_ms
    if may_end or ends_ms > view.now_ms:
        view.expire(key, ends_ms)
    return ONE


def add_if_there(view: KeyView, key: bytes, arguments: list[bytes]) -> bytes:
    """Increment an integer; return nil if the key does not exist."""
    return view.null if view.find(key) is None else add(view, key, arguments)


def add(view: KeyView, key: bytes, arguments: list[bytes]) -> bytes:
    """Increment an integer by the given amount."""
    return _call(view, counters.incrby, b"incrby", key, arguments[0])


def refresh_binding(view: KeyView, key: bytes, arguments: list[bytes]) -> bytes:
    """Bind one of Celery's expiring queues, and record when its binding table expires."""
    deadlines, member, exchange, ttl_ms = arguments[:4]
    _call(view, sets.sadd, b"sadd", key, member)
    due_ms = b"%d" % (view.now_ms + int(ttl_ms))
    _call(view, sorted_sets.zadd, b"zadd", deadlines, b"GT", due_ms, exchange)
    return view.null


def sweep_bindings(view: KeyView, key: bytes, arguments: list[bytes]) -> bytes:
    """Delete Celery's expired binding tables that have no permanent queue."""
    tables, lasting, limit = arguments[:3]
    found = SortedSet.find(view, key)
    if found is None:
        return ZERO
    due = found.within(ScoreRange(-math.inf, view.now_ms), backward=False)
    overdue = [exchange for exchange, _ in islice(due, int(limit))]
    for exchange in overdue:
        if view.find(lasting + exchange) is None:
            view.delete(tables + exchange)
    if found.discard(overdue):
        found.save()
        view.name_events(b"zrem")
    return b":%d\r\n" % len(overdue)


_RELEASE = ("get", "del")
_EXTEND = ("get", "pttl", "pexpire")
_REACQUIRE = ("get", "pexpire")

# Before redis-py 8.2 a time of 0 or less releases the lock; since then it is ignored.
SCRIPTS: dict[bytes, Script] = {
    b"c3f8721cbb97f72bc19e972846bd7aaf91901658": Script(release, 1, _RELEASE, b"evalsha"),
    b"a4e8783852e6b949f9ef3a97212805108459a890": Script(
        partial(extend, may_end=True), 3, _EXTEND, b"evalsha"
    ),
    b"1cac51482acf5858da00f6d685d68f886cd6b6b2": Script(
        partial(reacquire, may_end=True), 2, _REACQUIRE, b"evalsha"
    ),
    b"f335028e570b0f7f958d558097d9857b8dd9b09b": Script(
        partial(extend, may_end=False), 3, _EXTEND
    ),
    b"86adac77e1e4eac7090cbbe12386ad98a2b4124c": Script(
        partial(reacquire, may_end=False), 2, _REACQUIRE
    ),
    b"b70c2384248f88e6b75b9f89241a180f856ad852": Script(release, 1, _RELEASE),
    b"f4a7da3e5d8ea3b46642af08427151cae0190400": Script(add_if_there, 1, ("exists", "incrby")),
    b"4d15273b16b10c15e1d9202cbe93c959ab7d250b": Script(add, 1, ("incrby",)),
    b"ef7a9e205fbaf46bf959e1522ff796622fc676c7": Script(
        refresh_binding, 3, ("sadd", "zadd"), keys=2
    ),
    b"9a2b966a0a2d2d0e36ec32bc30fc89342b94a4bf": Script(
        sweep_bindings, 3, ("zrangebyscore", "exists", "del", "zrem")
    ),
}


def run(view: KeyView, words: list[bytes]) -> bytes:
    """EVALSHA sha1 1 key argument...; the door has validated all but the arguments' values."""
    script = SCRIPTS.get(words[1])
    if script is None:
        raise RefusalError(_UNKNOWN)
    view.may_grow |= script.calls not in (_RELEASE, _EXTEND, _REACQUIRE)
    return script.run(view, words[3], words[4:])


def called_by(name: str, words: list[bytes]) -> tuple[str, ...]:
    """Return the commands that a built-in script calls; other scripts are checked as they run."""
    if name not in {"eval", "evalsha"}:
        return ()
    script = SCRIPTS.get(digest_of(words[1]) if name == "eval" else words[1].lower())
    return () if script is None else script.calls
