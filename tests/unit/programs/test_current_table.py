"""An evaluator sees its table only at a leader that has heard of its followers' schemas."""

import pytest

from anel.data.schema.schema import REDIS_TABLE_ID
from anel.internode.messages import MessageType
from anel.programs.current_table import current_table
from anel.programs.program import Language, Program, UnsureError
from anel.programs.rows import Rows
from anel.raft.evaluation import AppliedRows
from tests.kit.groups import GroupRing
from tests.kit.links import of_kind


def test_rows_that_are_not_at_a_leader_have_no_table():
    assert current_table({}) is current_table(Rows({})) is None


def test_a_new_leader_is_unsure_of_the_table_until_a_majority_has_replied():
    ring = GroupRing()
    ring.add(0)
    ring.delays = of_kind(MessageType.GROUP_HEARTBEAT_REPLY, to=1)
    ring.elect(1)
    rows = AppliedRows(ring.groups(1), Program(Language.CQL, ring.prefix, (), b"", True), {})
    with pytest.raises(UnsureError):
        current_table(rows)
    ring.deliver()
    assert ring.world.run(200, ring.member(1).has_current_schema)
    _, table, prefix = current_table(rows)
    assert (table.id, prefix) == (REDIS_TABLE_ID, ring.prefix)
