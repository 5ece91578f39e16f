"""Entries of commands on keys: what they plan from a client's words."""

from anel.doors.resp.commands.data_command import data_command
from anel.doors.resp.databases import SPREAD
from anel.doors.resp.declarations.command import PAIRED_KEYS, WRITE
from anel.doors.resp.plan import Plan, Spread

MSET = data_command(
    *("string", "mset", "key value [key value ...]", -3, WRITE, "1.0.1", "Write."),
    PAIRED_KEYS,
    spread=Spread.WRITTEN,
)


def test_a_command_is_planned_by_its_name_however_it_was_spelled() -> None:
    assert MSET.plan is not None
    plan = MSET.plan([b"mSet", b"a", b"1"], SPREAD)
    assert isinstance(plan, Plan)
    assert plan.parts[0].words == [b"mset", b"a", b"1"]
    assert plan.writes


def test_a_key_without_a_value_is_refused() -> None:
    assert MSET.plan is not None
    refusal = b"-ERR wrong number of arguments for 'mset' command\r\n"
    assert MSET.plan([b"MSET", b"a", b"1", b"b"], SPREAD) == refusal
