"""What plans that change the schema have in common: what they answer, and when."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import VOID, Call, Outcome, SchemaChange
from anel.doors.cql.statements.ddl.schema_plan import SchemaPlan, commit
from anel.errors import (
    AlreadyExists,
    InvalidRequest,
    RequestFailed,
    RequestRefused,
    Unconfirmed,
    UnknownTable,
)
from tests.unit.doors.cql.statements.definition_bench import CART, SHOP, Bench

CHANGE = SchemaChange("CREATED", "TABLE", "shop", "cart")


class Asked:
    """A call, and what it was answered."""

    def __init__(self) -> None:
        self.outcomes: list[Outcome] = []
        self.call = Call((), ConsistencyLevel.ONE, self.outcomes.append)

    def commit(self, outcome, *, is_lenient=False):
        """Run a plan whose change of the schema has that outcome."""

        async def run(call):
            return await commit(call, CHANGE, lambda done: done(outcome), is_lenient=is_lenient)

        SchemaPlan("shop", run).execute(self.call)


@pytest.mark.parametrize(
    ("outcome", "strict", "lenient"),
    [
        (None, CHANGE, CHANGE),
        (AlreadyExists("x"), AlreadyExists, VOID),
        (UnknownTable("x"), UnknownTable, VOID),
        (InvalidRequest("x"), InvalidRequest, InvalidRequest),
        (RequestFailed("x"), RequestFailed, RequestFailed),
    ],
)
def test_an_outcome_is_answered(
    outcome: RequestRefused | RequestFailed | None, strict: object, lenient: object
) -> None:
    for is_lenient, expected in ((False, strict), (True, lenient)):
        asked = Asked()
        asked.commit(outcome, is_lenient=is_lenient)
        (given,) = asked.outcomes
        assert given == expected or type(given) is expected


def test_a_change_that_a_node_did_not_confirm_holds_with_a_warning() -> None:
    asked = Asked()
    asked.commit(Unconfirmed("these have not confirmed it: abcd"))
    assert asked.outcomes == [CHANGE]
    assert asked.call.warnings == ["these have not confirmed it: abcd"]


def test_a_plan_has_no_markers_and_no_rows_and_can_run_again() -> None:
    bench = Bench()
    bench.make(SHOP)
    from_text = bench.run("DROP KEYSPACE IF EXISTS none")
    assert from_text == VOID

    async def run(_):
        return VOID

    plan = SchemaPlan("shop", run)
    assert (plan.markers, plan.partition_key_markers, plan.result_columns) == ((), (), None)
    assert plan.keyspace == "shop"
    asked = Asked()
    plan.execute(asked.call)
    plan.execute(asked.call)
    assert asked.outcomes == [VOID, VOID]


@pytest.mark.parametrize(
    ("text", "waits"),
    [
        (SHOP, True),
        (SHOP.replace("KEYSPACE", "KEYSPACE IF NOT EXISTS"), True),
        (CART.replace("TABLE", "TABLE IF NOT EXISTS"), True),
        ("DROP TABLE IF EXISTS shop.gone", True),
        ("USE shop", False),
    ],
)
def test_a_statement_that_finds_its_work_done_waits_for_the_other_nodes(text, waits):
    bench = Bench()
    bench.make(SHOP, CART)
    bench.schema.change = lambda _, __, done: done(Unconfirmed("node 2 is late"))
    bench.run(text)
    assert bench.warnings == ["node 2 is late"] * waits
