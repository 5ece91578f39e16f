"""Checks that what a script's process calls its reply is exactly one value of Redis's protocol.

The reply goes to the client as it is. More or less than one value would be taken for the replies
to that connection's other commands.
"""

import re
from collections.abc import Callable

_HEAD = re.compile(
    rb"([$=*~%])([0-9]{1,10})\r\n|(?:[-+,(][^\r\n]*+|:-?[0-9]{1,19}|\$-1|_|#[tf])\r\n"
)
_VALUES_PER_PAUSE = 1_000  # Less than a millisecond.


def is_one_value(reply: bytes, pause: Callable[[], None]) -> bool:
    """Return whether `reply` is one value. For a long one, `pause` is called now and then."""
    at, seen, expected = 0, 0, 1
    while seen < expected:
        head = _HEAD.match(reply, at)
        if head is None:
            return False
        at, seen, kind = head.end(), seen + 1, head[1]
        if kind in (b"$", b"="):
            at += int(head[2]) + 2
            if reply[at - 2 : at] != b"\r\n":
                return False
        elif kind:
            expected += int(head[2]) * (2 if kind == b"%" else 1)
        if not seen % _VALUES_PER_PAUSE:
            pause()
    return at == len(reply)
