"""The table of sorted set commands; `programs.types.sorted_sets` implements them."""

from dataclasses import replace
from functools import partial

from anel.doors.resp.commands.data_command import data_command
from anel.doors.resp.databases import Database
from anel.doors.resp.declarations.command import (
    DELETE,
    FAST_WRITE,
    ONE_KEY,
    READ,
    SLOW_READ,
    TWO_KEYS,
    WRITE,
    Command,
    CountedKeys,
)
from anel.doors.resp.execution.running import run_planned
from anel.doors.resp.plan import Plan
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER
from anel.doors.resp.protocol.reply import error

_ADD = (*WRITE, "fast")
_MOVABLE = (*SLOW_READ, "movablekeys")
_PER_MEMBER = "O(N) for N members"
_PER_RANK = "O(N) for N members before it"
_PER_RANGE = "O(N) for N members within it; by rank also for those before it"
_PER_SET = "O(N) for N members of all sets"
_PER_LEAST = "O(N) for N members of the smallest set, for each set"
_PER_FIRST = "O(N) for N members of the first set, for each set"


def _with_own_step(command: Command) -> Command:
    """Run ZRANK and ZREVRANK with WITHSCORE as separate steps: 0.6 would ignore the option."""
    make_plan = command.plan
    if make_plan is None or command.name not in ("zrank", "zrevrank"):
        return command

    def plan(words: list[bytes], database: Database) -> Plan | bytes:
        made = make_plan(words, database)
        if isinstance(made, Plan) and len(words) > 3:
            made.parts[0].words[0] += b" withscore"
        return made

    return replace(command, plan=plan, run=partial(run_planned, plan), step=b"")


def _inputs(name: str) -> CountedKeys:
    none = error(f"ERR at least 1 input key is needed for '{name}' command")
    stores = name.endswith("store")
    return CountedKeys(
        at=2 if stores else 1, has_destination=stores, none=none, wrong=NOT_AN_INTEGER
    )


COMMANDS = tuple(
    _with_own_step(data_command("sorted-set", *row))
    for row in (
        (
            "zadd",
            "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]",
            -4,
            _ADD,
            "1.2.0",
            "Add members to a sorted set, or change their scores.",
            ONE_KEY,
            "",
            _PER_MEMBER,
        ),
        (
            "zincrby",
            "key increment member",
            4,
            _ADD,
            "1.2.0",
            "Increment a member's score.",
            ONE_KEY,
        ),
        (
            "zrem",
            "key member [member ...]",
            -3,
            FAST_WRITE,
            "1.2.0",
            "Remove members.",
            ONE_KEY,
            "",
            _PER_MEMBER,
        ),
        ("zcard", "key", 2, READ, "1.2.0", "Return the number of members.", ONE_KEY),
        ("zscore", "key member", 3, READ, "1.2.0", "Return a member's score.", ONE_KEY),
        (
            "zmscore",
            "key member [member ...]",
            -3,
            READ,
            "6.2.0",
            "Return the scores of several members.",
            ONE_KEY,
            "",
            _PER_MEMBER,
        ),
        (
            "zrank",
            "key member [WITHSCORE]",
            -3,
            READ,
            "2.0.0",
            "Return a member's rank, counted from the lowest score.",
            ONE_KEY,
            "",
            _PER_RANK,
        ),
        (
            "zrevrank",
            "key member [WITHSCORE]",
            -3,
            READ,
            "2.0.0",
            "Return a member's rank, counted from the highest score.",
            ONE_KEY,
            "",
            _PER_RANK,
        ),
        (
            "zrandmember",
            "key [count [WITHSCORES]]",
            -2,
            SLOW_READ,
            "6.2.0",
            "Return random members.",
            ONE_KEY,
            "",
            _PER_MEMBER,
        ),
        (
            "zscan",
            "key cursor [MATCH pattern] [COUNT count]",
            -3,
            SLOW_READ,
            "2.8.0",
            "Iterate over the members and scores.",
            ONE_KEY,
            "",
            "O(COUNT) each",
        ),
        (
            "zpopmin",
            "key [count]",
            -2,
            FAST_WRITE,
            "5.0.0",
            "Remove and return the members with the lowest scores.",
            ONE_KEY,
            "",
            _PER_MEMBER,
        ),
        (
            "zpopmax",
            "key [count]",
            -2,
            FAST_WRITE,
            "5.0.0",
            "Remove and return the members with the highest scores.",
            ONE_KEY,
            "",
            _PER_MEMBER,
        ),
        (
            "zmpop",
            "numkeys key [key ...] MIN | MAX [COUNT count]",
            -4,
            (*DELETE, "movablekeys"),
            "7.0.0",
            "Remove and return members of the first sorted set that has any.",
            CountedKeys(),
            "",
            _PER_MEMBER,
        ),
        (
            "zrange",
            "key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
            -4,
            SLOW_READ,
            "1.2.0",
            "Return members within a range of ranks, scores or names.",
            ONE_KEY,
            "",
            _PER_RANGE,
        ),
        (
            "zrevrange",
            "key start stop [WITHSCORES]",
            -4,
            SLOW_READ,
            "1.2.0",
            "Return members within a range of ranks, highest score first.",
            ONE_KEY,
            "",
            _PER_RANGE,
        ),
        (
            "zrangebyscore",
            "key min max [WITHSCORES] [LIMIT offset count]",
            -4,
            SLOW_READ,
            "1.0.5",
            "Return members within a range of scores.",
            ONE_KEY,
            "",
            _PER_RANGE,
        ),
        (
            "zrevrangebyscore",
            "key max min [WITHSCORES] [LIMIT offset count]",
            -4,
            SLOW_READ,
            "2.2.0",
            "Return members within a range of scores, highest first.",
            ONE_KEY,
            "",
            _PER_RANGE,
        ),
        (
            "zrangebylex",
            "key min max [LIMIT offset count]",
            -4,
            SLOW_READ,
            "2.8.9",
            "Return members within a range of names.",
            ONE_KEY,
            "",
            _PER_RANGE,
        ),
        (
            "zrevrangebylex",
            "key max min [LIMIT offset count]",
            -4,
            SLOW_READ,
            "2.8.9",
            "Return members within a range of names, last first.",
            ONE_KEY,
            "",
            _PER_RANGE,
        ),
        (
            "zrangestore",
            "destination source min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]",
            -5,
            WRITE,
            "6.2.0",
            "Store members within a range.",
            TWO_KEYS,
            "",
            _PER_RANGE,
        ),
        (
            "zcount",
            "key min max",
            4,
            READ,
            "2.0.0",
            "Return how many members are within a range of scores.",
            ONE_KEY,
            "",
            _PER_RANGE,
        ),
        (
            "zlexcount",
            "key min max",
            4,
            READ,
            "2.8.9",
            "Return how many members are within a range of names.",
            ONE_KEY,
            "",
            _PER_RANGE,
        ),
        (
            "zremrangebyrank",
            "key start stop",
            4,
            DELETE,
            "2.0.0",
            "Remove members within a range of ranks.",
            ONE_KEY,
            "",
            _PER_RANGE,
        ),
        (
            "zremrangebyscore",
            "key min max",
            4,
            DELETE,
            "1.2.0",
            "Remove members within a range of scores.",
            ONE_KEY,
            "",
            _PER_RANGE,
        ),
        (
            "zremrangebylex",
            "key min max",
            4,
            DELETE,
            "2.8.9",
            "Remove members within a range of names.",
            ONE_KEY,
            "",
            _PER_RANGE,
        ),
        (
            "zunion",
            "numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX] [WITHSCORES]",
            -3,
            _MOVABLE,
            "6.2.0",
            "Return the members of all sorted sets.",
            _inputs("zunion"),
            "",
            _PER_SET,
        ),
        (
            "zinter",
            "numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX] [WITHSCORES]",
            -3,
            _MOVABLE,
            "6.2.0",
            "Return the members that all sorted sets have.",
            _inputs("zinter"),
            "",
            _PER_LEAST,
        ),
        (
            "zdiff",
            "numkeys key [key ...] [WITHSCORES]",
            -3,
            _MOVABLE,
            "6.2.0",
            "Return the members of the first sorted set that no other has.",
            _inputs("zdiff"),
            "",
            _PER_FIRST,
        ),
        (
            "zintercard",
            "numkeys key [key ...] [LIMIT limit]",
            -3,
            _MOVABLE,
            "7.0.0",
            "Return how many members all sorted sets have.",
            _inputs("zintercard"),
            "",
            _PER_LEAST,
        ),
        (
            "zunionstore",
            "destination numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX]",
            -4,
            (*WRITE, "movablekeys"),
            "2.0.0",
            "Store the members of all sorted sets.",
            _inputs("zunionstore"),
            "",
            _PER_SET,
        ),
        (
            "zinterstore",
            "destination numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX]",
            -4,
            (*WRITE, "movablekeys"),
            "2.0.0",
            "Store the members that all sorted sets have.",
            _inputs("zinterstore"),
            "",
            _PER_LEAST,
        ),
        (
            "zdiffstore",
            "destination numkeys key [key ...]",
            -4,
            (*WRITE, "movablekeys"),
            "6.2.0",
            "Store the members of the first sorted set that no other has.",
            _inputs("zdiffstore"),
            "",
            _PER_FIRST,
        ),
    )
)
