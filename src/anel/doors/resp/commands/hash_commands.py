"""The table of hash commands; `programs.types.hashes` and `field_expiry` implement them."""

from anel.doors.resp.commands.data_command import data_command
from anel.doors.resp.declarations.command import FAST_WRITE, ONE_KEY, READ, SLOW_READ, WRITE

_ADD = (*WRITE, "fast")
_PER_FIELD = "O(N) for N fields"
_FIELDS = "FIELDS numfields field [field ...]"
_TIMES = "EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds"
_ON_EXPIRIES = (
    *(
        (name, f"key {time} [NX | XX | GT | LT] {_FIELDS}", -6, _ADD, "7.4.0", summary)
        for name, time, summary in (
            ("hexpire", "seconds", "Set the time to live of fields, in seconds."),
            ("hpexpire", "milliseconds", "Set the time to live of fields, in milliseconds."),
            ("hexpireat", "unix-time-seconds", "Set when fields expire, in seconds."),
            (
                "hpexpireat",
                "unix-time-milliseconds",
                "Set when fields expire, in milliseconds.",
            ),
        )
    ),
    *(
        (name, f"key {_FIELDS}", -5, flags, since, summary)
        for name, flags, since, summary in (
            ("httl", READ, "7.4.0", "Return the time to live of fields, in seconds."),
            ("hpttl", READ, "7.4.0", "Return the time to live of fields, in milliseconds."),
            ("hexpiretime", READ, "7.4.0", "Return when fields expire, in seconds."),
            ("hpexpiretime", READ, "7.4.0", "Return when fields expire, in milliseconds."),
            ("hpersist", FAST_WRITE, "7.4.0", "Remove the expiry of fields."),
            ("hgetdel", FAST_WRITE, "8.0.0", "Return the values of fields, and delete them."),
        )
    ),
    (
        "hgetex",
        f"key [{_TIMES} | PERSIST] {_FIELDS}",
        -5,
        FAST_WRITE,
        "8.0.0",
        "Return the values of fields, and change their expiry.",
    ),
    (
        "hsetex",
        f"key [FNX | FXX] [{_TIMES} | KEEPTTL] FIELDS numfields field value [field value ...]",
        -6,
        _ADD,
        "8.0.0",
        "Set fields of a hash, and their expiry.",
    ),
)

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
            "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
            -3,
            SLOW_READ,
            "2.8.0",
            "Iterate over the fields and values.",
            ONE_KEY,
            "",
            "O(COUNT) each",
        ),
    )
) + tuple(data_command("hash", *row, ONE_KEY, "", _PER_FIELD) for row in _ON_EXPIRIES)
