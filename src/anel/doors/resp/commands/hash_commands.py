"""Commands on hashes as COMMAND lists them; what they do is in `programs.hashes`."""

from anel.doors.resp.commands.command import (
    FAST_WRITE,
    ONE_KEY,
    READ,
    SLOW_READ,
    WRITE,
)
from anel.doors.resp.commands.data_command import data_command

_ADD = (*WRITE, "fast")
_ONE_TAG = "Keys of one hash tag only."
_PER_FIELD = "O(N) for N fields"

COMMANDS = tuple(
    data_command("hash", *row)
    for row in (
        (
            "hset",
            "key field value [field value ...]",
            -4,
            _ADD,
            "2.0.0",
            "Set fields of a hash.",
            ONE_KEY,
            "",
            _PER_FIELD,
        ),
        (
            "hmset",
            "key field value [field value ...]",
            -4,
            _ADD,
            "2.0.0",
            "Set fields of a hash, the old name of HSET.",
            ONE_KEY,
            "",
            _PER_FIELD,
        ),
        (
            "hsetnx",
            "key field value",
            4,
            _ADD,
            "2.0.0",
            "Set a field of a hash if it does not exist.",
            ONE_KEY,
        ),
        ("hget", "key field", 3, READ, "2.0.0", "Return the value of a field.", ONE_KEY),
        (
            "hmget",
            "key field [field ...]",
            -3,
            READ,
            "2.0.0",
            "Return the values of several fields.",
            ONE_KEY,
            "",
            _PER_FIELD,
        ),
        (
            "hgetall",
            "key",
            2,
            SLOW_READ,
            "2.0.0",
            "Return all fields and values.",
            ONE_KEY,
            "",
            _PER_FIELD,
        ),
        ("hkeys", "key", 2, SLOW_READ, "2.0.0", "Return all fields.", ONE_KEY, "", _PER_FIELD),
        ("hvals", "key", 2, SLOW_READ, "2.0.0", "Return all values.", ONE_KEY, "", _PER_FIELD),
        ("hlen", "key", 2, READ, "2.0.0", "Return the number of fields.", ONE_KEY),
        ("hexists", "key field", 3, READ, "2.0.0", "Return whether a field exists.", ONE_KEY),
        (
            "hstrlen",
            "key field",
            3,
            READ,
            "3.2.0",
            "Return the length of a field's value.",
            ONE_KEY,
        ),
        (
            "hdel",
            "key field [field ...]",
            -3,
            FAST_WRITE,
            "2.0.0",
            "Delete fields.",
            ONE_KEY,
            "",
            _PER_FIELD,
        ),
        (
            "hincrby",
            "key field increment",
            4,
            _ADD,
            "2.0.0",
            "Increment an integer in a field.",
            ONE_KEY,
        ),
        (
            "hincrbyfloat",
            "key field increment",
            4,
            _ADD,
            "2.6.0",
            "Increment a number in a field by a floating-point amount.",
            ONE_KEY,
        ),
        (
            "hrandfield",
            "key [count [WITHVALUES]]",
            -2,
            SLOW_READ,
            "6.2.0",
            "Return random fields.",
            ONE_KEY,
            "",
            _PER_FIELD,
        ),
        (
            "hscan",
            "key cursor [MATCH pattern] [COUNT count]",
            -3,
            SLOW_READ,
            "2.8.0",
            "Iterate over the fields and values.",
            ONE_KEY,
            "",
            "O(COUNT) each",
        ),
    )
)
"""Their part of the table."""
