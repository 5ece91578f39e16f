"""Every kind of data outlasts crashes, lost disks, changes of the ring, purges and a restore."""

import pytest

from tests.promises.life import events
from tests.promises.life.stage import Start
from tests.promises.sample import samples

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
