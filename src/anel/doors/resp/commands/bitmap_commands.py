"""The table of commands on bitmaps and HyperLogLogs, both of which are stored as strings."""

from anel.doors.resp.commands.data_command import data_command
from anel.doors.resp.declarations.command import ALL_KEYS, ONE_KEY, READ, SLOW_READ, WRITE, Keys

_BOUND_NOTE = "At most 16 MiB. The first change of a large string writes all of it again."
_PER_CHANGED_BYTE = "O(N) for N bytes changed, after the first change of the string"
_PER_BYTE = "O(N) for N bytes of the string"
_FIELDS = (
    "[GET type offset | [OVERFLOW WRAP | SAT | FAIL] SET type offset value | INCRBY type offset "
    "increment ...]"
)

COMMANDS = tuple(
    data_command(*row)
    for row in (
        (
            "bitmap",
            "setbit",
            "key offset value",
            4,
            WRITE,
            "2.2.0",
            "Set or clear a bit of a string, and return what it was.",
            ONE_KEY,
            _BOUND_NOTE,
            _PER_CHANGED_BYTE,
        ),
        ("bitmap", "getbit", "key offset", 3, READ, "2.2.0", "Return a bit.", ONE_KEY),
        (
            "bitmap",
            "bitcount",
            "key [start end [BYTE | BIT]]",
            -2,
            SLOW_READ,
            "2.6.0",
            "Count the bits that are set.",
            ONE_KEY,
            "",
            _PER_BYTE,
        ),
        (
            "bitmap",
            "bitpos",
            "key bit [start [end [BYTE | BIT]]]",
            -3,
            SLOW_READ,
            "2.8.7",
            "Find the first bit that is set, or clear.",
            ONE_KEY,
            "",
            _PER_BYTE,
        ),
        (
            "bitmap",
            "bitop",
            "AND | OR | XOR | NOT destkey key [key ...]",
            -4,
            WRITE,
            "2.6.0",
            "Combine strings bit by bit.",
            Keys(2, -1, 1),
            "",
            "O(N) for N bytes of the longest string",
        ),
        (
            "bitmap",
            "bitfield",
            f"key {_FIELDS}",
            -2,
            WRITE,
            "3.2.0",
            "Read and change integers of any width within a string.",
            ONE_KEY,
            _BOUND_NOTE,
            _PER_CHANGED_BYTE,
        ),
        (
            "bitmap",
            "bitfield_ro",
            "key [GET type offset ...]",
            -2,
            READ,
            "6.0.0",
            "Read integers of any width within a string.",
            ONE_KEY,
        ),
        (
            "hyperloglog",
            "pfadd",
            "key [element ...]",
            -2,
            (*WRITE, "fast"),
            "2.8.9",
            "Add elements to a HyperLogLog, and return whether that changed it.",
            ONE_KEY,
        ),
        (
            "hyperloglog",
            "pfcount",
            "key [key ...]",
            -2,
            SLOW_READ,
            "2.8.9",
            "Estimate how many different elements were added to HyperLogLogs.",
            ALL_KEYS,
            "",
            "O(N) for N keys",
        ),
        (
            "hyperloglog",
            "pfmerge",
            "destkey [sourcekey ...]",
            -2,
            WRITE,
            "2.8.9",
            "Merge HyperLogLogs into one.",
            ALL_KEYS,
            "",
            "O(N) for N keys",
        ),
    )
)
