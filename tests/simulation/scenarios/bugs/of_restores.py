"""Restores that are interrupted or overtaken, or meet clients, leave objects and tables whole.

Source: CORRECTNESS 28; docs/design/backups.md#restoring-objects.
"""

from contextlib import suppress
from functools import partial
from hashlib import sha256
from random import Random

import msgspec

from anel.backup.restoring import plain_rows
from anel.backup.restoring.plan import Plan
from anel.data import row
from anel.data.mutation import FIRST_ROW_KIND
from anel.doors.kit.backups.objects import Wanted
from anel.doors.kit.backups.restore_orders import Order, Put
from anel.doors.kit.backups.rows import partition_of
from anel.errors import CommandFailed
from anel.programs import claims
from anel.storage import summary
from tests.kit.ring import WAIT_MS, WholeRing
from tests.simulation.scenarios.bugs.bug import Bug
from tests.simulation.storms import table_restore_storm
from tests.simulation.storms.restore_operator import KilledError, copies_of
from tests.simulation.storms.restore_storm import backups, restore_storm
from tests.simulation.storms.restored_objects import Clients, RefusedError, Topic
from tests.simulation.storms.restored_tables import PlainTable
from tests.simulation.storms.restores import SimulatedLink, plan_for, restore

OLD, NEW = ["old-1", "old-2", "old-3"], ["new-1", "new-2", "new-3"]
KEYS = [(1, 1), (1, 2), (1, 3)]  # Of one partition.
ORDERS = Wanted("table", PlainTable.name)


class PausingLink(SimulatedLink):
    """Sends one row a request, and calls `then` after the first order that `after` accepts."""

    batch_bytes = 1

    def __init__(self, ring, after, then):
        super().__init__(ring, Random(0))
        self._after, self._then = after, then
        self.has_paused = False

    def send(self, body):
        reply = super().send(body)
        if not self.has_paused and self._after(msgspec.json.decode(body, type=Order)):
            self.has_paused = True
            self._then()
        return reply


class Site(WholeRing):
    """A ring with a topic and a table, their clients, and an operator."""

    def __init__(self):
        super().__init__(rows=0)
        clients = Clients(self.ring)
        self.topic, self.table = Topic(clients, "jobs"), PlainTable(clients)
        self._wait = clients.sdk.wait

    def do(self, request, *arguments):
        """Wait for a client's request; return its result, or its `RefusedError`."""

        async def attempt():
            try:
                return await request(*arguments)
            except RefusedError as error:
                return error

        return self._wait(attempt)

    def change(self, request, *arguments):
        """Make a change as a client, assert that it succeeds, and wait for schema agreement."""
        assert self.do(request, *arguments) is None
        assert self.world.run(WAIT_MS, self.ring.has_one_schema)

    def back_up(self, name, selection, **how):
        """Return a backup of this instant, and the plan to restore one object of it."""
        plan = plan_for(name, self.ring.now_ms())._replace(selection=selection, **how)
        return copies_of(self.ring), plan

    def restore(self, backup):
        restore(*backup, SimulatedLink(self.ring, Random(0)))
        assert self.world.run(WAIT_MS, self.ring.has_one_schema)

    def restore_with_a_pause(self, backup, *, after, then):
        link = PausingLink(self.ring, after, then)
        with suppress(KilledError, CommandFailed):  # Killed, or overtaken.
            restore(*backup, link)
        assert link.has_paused
        assert self.world.run(WAIT_MS, self.ring.has_one_schema)

    def purge(self):
        """Wait until all nodes have purged the table, which holds only tombstones."""
        nodes = [self.node(index) for index in range(3)]
        table = nodes[0].schema.table(*PlainTable.stored).id

        def is_empty():
            return not any(
                node.store.page(table, summary.after(table), 1, 1).records for node in nodes
            )

        assert not is_empty()
        for node in nodes:
            node.purging.settle_us, node.purging.interval_s = 0, 1
        assert self.world.run(WAIT_MS, is_empty)


def carries(text):
    return lambda order: text.encode() in msgspec.msgpack.encode(order)


def carries_a_tombstone(order):
    keys = [key for key, _ in order.records] if isinstance(order, Put) else []
    return any(key[len(partition_of(key))] < FIRST_ROW_KIND for key in keys)


def kill():
    raise KilledError


# ------------------------------------------------------------------ a topic


def two_backups_of_a_deleted_topic(site):
    """Return backups of two histories of one topic, with OLD and with NEW at the same offsets."""

    def fill_back_up_and_delete(name, messages):
        for message in messages:
            site.change(site.topic.append, message)
        backup = site.back_up(name, site.topic.wanted)
        site.change(site.topic.delete)
        return backup

    site.change(site.topic.create)
    empty = site.back_up("empty", site.topic.wanted)
    old = fill_back_up_and_delete("old", OLD)
    site.restore(empty)
    return old, fill_back_up_and_delete("new", NEW)


def unless_it_holds_the_new_messages(site):
    found = site.do(site.topic.read)
    return [] if found == NEW else [f"the new backup was restored, and a client finds: {found}"]


def a_restore_is_killed_halfway_and_another_backup_is_restored(_):
    site = Site()
    old, new = two_backups_of_a_deleted_topic(site)
    site.restore_with_a_pause(old, after=carries(OLD[0]), then=kill)
    site.restore(new)
    return unless_it_holds_the_new_messages(site)


def another_backup_resumes_at_the_cursor(patch):
    patch.setattr(Plan, "id", property(lambda plan: sha256(plan.what.encode()).hexdigest()))


def a_restore_goes_on_after_another_one_has_overtaken_it(_):
    site = Site()
    old, new = two_backups_of_a_deleted_topic(site)
    site.restore_with_a_pause(old, after=carries(OLD[0]), then=partial(site.restore, new))
    return unless_it_holds_the_new_messages(site)


def a_swap_ignores_its_claim(patch):
    patch.setattr(claims, "_is_unchanged", lambda *_: True)


# ------------------------------------------------------------------ a table


def site_with_rows():
    site = Site()
    site.change(site.table.create)
    for key in KEYS:
        site.change(site.table.put, key, "saved")
    return site


def one_row_is_deleted_and_one_updated_before_an_undelete(_):
    site = site_with_rows()
    backup = site.back_up("full", ORDERS, undelete=True)
    deleted, updated, _ = KEYS
    site.change(site.table.delete, [deleted])
    site.change(site.table.put, updated, "updated")
    site.restore(backup)
    rows = site.do(site.table.read)
    assert rows[deleted] == "saved"
    return [] if rows[updated] == "updated" else [f"an update is undone: {rows}"]


def an_undelete_overwrites_a_live_cell(patch):
    def revive_every_column(table, wanted, present, now_ms):
        stamp = max(row.stamp_of(each) + 1 for each in (wanted, present) if each)
        is_back = plain_rows.shortfall(table, wanted, present, now_ms) is None
        return b"" if is_back else row.restamp(wanted, stamp)

    patch.setattr(plain_rows, "revival", revive_every_column)


def a_restored_tombstone_is_purged_before_the_restore_goes_on(_):
    site = site_with_rows()
    site.change(site.table.delete, KEYS)
    backup = site.back_up("deleted", ORDERS)
    site.change(site.table.drop)
    site.restore_with_a_pause(backup, after=carries_a_tombstone, then=site.purge)
    return [
        f"{key} was deleted before the backup, and is back" for key in site.do(site.table.read)
    ]


def a_covered_row_is_sent_without_its_tombstone(patch):
    patch.setattr(plain_rows, "uncovered", iter)


def a_table_is_read_when_its_first_row_is_restored(_):
    site = site_with_rows()
    backup = site.back_up("full", ORDERS)
    site.change(site.table.drop)
    reads = []
    site.restore_with_a_pause(
        backup, after=carries("saved"), then=lambda: reads.append(site.do(site.table.read))
    )
    assert list(site.do(site.table.read)) == KEYS
    (rows,) = reads
    return [] if isinstance(rows, RefusedError) else [f"a client reads only {list(rows)}"]


def a_table_is_not_claimed(patch):
    patch.setattr(Plan, "claim", "")


def storm(seed):
    return restore_storm(seed).run().complaints


def take_backups():
    backups()
    table_restore_storm.backups()


BUGS = (
    Bug(
        another_backup_resumes_at_the_cursor,
        a_restore_is_killed_halfway_and_another_backup_is_restored,
        OLD[0],
        storm,
        take_backups,
    ),
    Bug(
        a_swap_ignores_its_claim,
        a_restore_goes_on_after_another_one_has_overtaken_it,
        OLD[-1],
        storm,
        take_backups,
    ),
    Bug(
        an_undelete_overwrites_a_live_cell,
        one_row_is_deleted_and_one_updated_before_an_undelete,
        "an update is undone",
        storm,
        take_backups,
    ),
    Bug(
        a_covered_row_is_sent_without_its_tombstone,
        a_restored_tombstone_is_purged_before_the_restore_goes_on,
        "was deleted before the backup, and is back",
        storm,
        take_backups,
    ),
    Bug(
        a_table_is_not_claimed,
        a_table_is_read_when_its_first_row_is_restored,
        "a client reads only [(1, 1)]",
        storm,
        take_backups,
    ),
)
