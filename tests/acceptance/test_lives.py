"""Every kind of data outlasts crashes, lost disks, changes of the ring, purges and a restore."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from cassandra import Unavailable

from tests.acceptance.life import events
from tests.acceptance.life.stage import Start
from tests.acceptance.ring import change
from tests.acceptance.sample import samples

ALL_SAMPLES = Start(3, has_all=True)

# The events of each life, each with the operation whose promise it tests.
LIVES = {
    "changes": (
        (events.kill, "kill"),
        (events.lose_each_disk, "lost_disk"),
        (events.join, "join"),
        (events.leave, "leave"),
        (events.replace, "replace"),
    ),
    # The samples change while a node is passed or out, so it returns with stale rows.
    "absences": (
        (events.pass_node, "pass"),
        (events.come_back, "pass"),
        (events.join, "join"),
        (events.heal, "heal"),
        (events.come_back, "heal"),
    ),
}


def check_everywhere(life, chosen):
    expected = {sample.name: {life.memory.expected[sample.name]} for sample in chosen}
    assert life.ring.read_everywhere(chosen) == expected


@pytest.mark.parametrize("name", LIVES)
def test_every_sample_survives_each_event(stage, tmp_path, name):
    with stage.life(ALL_SAMPLES, tmp_path) as life:
        for event, operation in LIVES[name]:
            print(event.__name__)
            life.change(chosen := samples(operation))  # So recent writes are at stake too.
            event(life)
            if life.ring.members == life.nodes:
                life.ring.settle()
            check_everywhere(life, chosen)


def test_no_change_is_lost_that_waited_at_a_suspended_node_during_a_restore(stage, tmp_path):
    with stage.life(ALL_SAMPLES, tmp_path) as life, ExitStack() as stack:
        ring, chosen = life.ring, samples("return")
        late = ring.members[-1]
        waiting = [(sample, stack.enter_context(ring.clients(late))) for sample in chosen]
        # These reads also connect the clients, and fill the node's caches.
        before = {sample.name: repr(sample.read(clients)) for sample, clients in waiting}
        life.succeed("backup", "--to", backup := life.folder / "backup")

        threads = stack.enter_context(ThreadPoolExecutor(len(chosen)))
        with ring.suspended(late):
            # A built-in keyspace can be replaced only while all nodes are up.
            keyspaces = "--keyspace", "promises", "--keyspace", "dynamodb"
            life.succeed("restore", backup, "--replace", *keyspaces)
            changes = [threads.submit(change, *each) for each in waiting]
            life.status()  # Meanwhile the requests reach the node's sockets.
        for each, arguments in zip(changes, waiting, strict=True):
            try:
                each.result()
            except Unavailable as refusal:
                # It has waited through the pause. Drivers repeat it once, and then it is fresh.
                if "this node has paused" not in str(refusal):
                    raise
                change(*arguments)

        ring.settle()
        life.memory.expected |= (after := ring.read(chosen))
        assert [name for name in before if before[name] == after[name]] == []
        check_everywhere(life, chosen)


def test_a_purge_removes_nothing(stage, tmp_path):
    with stage.life(ALL_SAMPLES, tmp_path, ANEL_PURGE_INTERVAL_S="1") as life:
        life.change(chosen := samples("purge"))
        events.purge(life)
        check_everywhere(life, chosen)


def test_a_backup_restores_into_a_smaller_ring_and_a_merge_leaves_later_changes(
    stage, tmp_path
):
    with stage.life(ALL_SAMPLES, tmp_path) as life:
        life.change(chosen := samples("restore"))
        life.succeed("backup", "--to", backup := life.folder / "backup")
        life.start("smaller", 2, has_functions=False)
        life.succeed("restore", backup, "--roles")
        life.start()
        check_everywhere(life, chosen)

        life.change(chosen := samples("merge"))
        life.succeed("restore", backup, "--merge", "--roles")
        check_everywhere(life, chosen)
