"""Under test: anel.raft.groups: the store has a write's rows by the time that it is answered."""

import pytest

from anel.doors.resp.layout import plain_value, suffix_of
from anel.doors.resp.programs.payload import one_command
from tests.kit.groups import WAIT_MS, GroupRing


@pytest.mark.parametrize("copies", [1, 3])
def test_the_leaders_store_has_the_rows_of_a_write_that_it_answers(copies: int) -> None:
    group = GroupRing(copies=copies)
    machine, (key, *_) = group.ring.machines[group.indexes[0]], group.partition.keys
    stored = []

    def on_answer(_: object) -> None:
        stored.append(machine.store.get(group.prefix + suffix_of(key)))

    payload = one_command((b"set", key, b"new"), protocol=2, is_read=False)
    group.clients.submit(machine, group.partition, payload, on_answer, writes=True)
    assert group.world.run(WAIT_MS, lambda: bool(stored))
    assert plain_value(stored[0]) == b"new"
