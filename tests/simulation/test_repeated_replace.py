"""`anel restore --replace` is killed before each of its requests, and then repeated."""

from contextlib import suppress
from functools import cache
from itertools import count

import pytest

from anel.simulation.scripted import DDL_MS_MAX
from anel.simulation.world import MS
from tests.simulation.storms.restore_operator import SETTLE_MS, KilledError
from tests.simulation.storms.restore_storm import GROUPS, RestoreStorm
from tests.simulation.storms.restored_objects import Topic
from tests.simulation.storms.restored_tables import PlainTable
from tests.simulation.storms.restores import SimulatedLink, restore


class MortalLink(SimulatedLink):
    def __init__(self, storm, requests):
        super().__init__(storm.ring, storm.chance)
        self.left = requests

    def send(self, body):
        if not self.left:
            raise KilledError
        self.left -= 1
        return super().send(body)


def lone_node(now_ns):
    storm = RestoreStorm(RestoreStorm.draw_script(1, nodes=1, faults=()))
    storm.world.now_ns = now_ns
    storm.ring.start_all()
    storm.world.run(DDL_MS_MAX, storm._knows_all_peers)
    return storm


def contents(storm):
    async def read():
        found = {"table": await PlainTable(storm.users).read()}
        for each in storm.subjects:
            found[each.name] = await each.read()
            for group in GROUPS if isinstance(each, Topic) else ():
                found[each.name, group] = await each.committed(group)
        return found

    return storm.users.sdk.wait(read)


@cache
def backup_and_contents():
    storm = RestoreStorm.faultless_ring(1, 0)
    table = PlainTable(storm.users)
    for each in (*storm.subjects, table):
        storm.users.sdk.wait(each.create)
    storm.world.run(DDL_MS_MAX, storm.ring.has_one_schema)
    storm.users.sdk.wait(lambda: table.put((0, 0), "backup"))
    storm.write("backup", 2, storm.subjects)
    return storm.back_up("backup"), contents(storm)


def killed_after(requests):
    """Return a ring that had later data, and whether its restore has ended all the same."""
    backup, _ = backup_and_contents()
    storm = lone_node(backup.taken_ns + SETTLE_MS * MS)
    storm.go_on_from(backup)
    storm.write("later", 1, storm.subjects, len(GROUPS))
    storm.users.sdk.wait(lambda: PlainTable(storm.users).put((1, 1), "later"))
    with suppress(KilledError):
        restore(backup.copies, backup.plan._replace(replace=True), MortalLink(storm, requests))
        return storm, True
    return storm, False


@pytest.mark.sim
@pytest.mark.parametrize("step", [23, 1], ids=["some", "all"])
def test_the_same_command_completes_wherever_it_was_killed(step):
    backup, wanted = backup_and_contents()
    for requests in count(step - 1, step):
        storm, has_ended = killed_after(requests)
        restore(backup.copies, backup.plan._replace(replace=True), storm.link)
        assert (contents(storm), storm.unfinished()) == (wanted, []), requests
        if has_ended:
            return
