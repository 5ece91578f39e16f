"""No sound last copy of a part is deleted, and no store is given up for parts (CORRECTNESS 21, 33, 35).

`ANEL_STORM_SEEDS=0-499` plays more seeds, at about half a CPU second each.
"""

from functools import partial

import pytest

from anel.node import lost_parts
from anel.node.lost_parts import LostParts
from anel.repair import refill
from anel.repair.exchange import Exchange
from anel.repair.unowned_rows import UnownedRows
from anel.runtime.leaving import departure_of
from anel.storage.parts.part_files import PartFiles
from tests.simulation.damage_storm import MANY, Change, Damage, DamageStorm, Plan
from tests.simulation.seeds import seeds

pytestmark = pytest.mark.sim

FOUND_BUGS = (328,)  # A node whose store had failed admitted a newcomer with its old view.
TRIES = 6  # Most seeds of a scenario catch its bug, and the test ends with the first that does.


@pytest.mark.parametrize("seed", [*seeds(10), *FOUND_BUGS])
def test_unnoticed_damage_costs_no_sound_data_whatever_the_ring_does(seed):
    storm = DamageStorm(seed)
    assert storm.run() == [], storm.played


def stubs_are_taken_for_proof(patch):
    patch.setattr(UnownedRows, "_needs_reading", lambda *_: False)


def only_own_files_are_confirmed(patch):
    def has_files(self, table, _):
        return table.id in self._services.store.parts.tables

    patch.setattr(UnownedRows, "_needs_reading", has_files)


def many_lost_parts_cost_the_store(patch):
    lose = PartFiles._lose

    def lose_or_give_up(self, *arguments):
        lose(self, *arguments)
        if len(self.lost) > 100:
            self._store.rot_log()

    patch.setattr(PartFiles, "_lose", lose_or_give_up)


def a_stalled_refill_counts_as_copying(patch):
    patch.setattr(refill, "STALLED_TRIES", 1 << 30)


def a_moved_part_is_not_tried_again(patch):
    async def nothing(*_):
        pass

    patch.setattr(LostParts, "_hands_over", nothing)


def a_leaver_waits_for_no_disk(patch):
    patch.setattr(lost_parts, "may_pass", lambda _: False)


SCENARIOS = {
    "leave": (Plan(), stubs_are_taken_for_proof, "last sound copies"),
    "fewer copies": (
        Plan(episodes=((Damage.ROT, Change.COPIES),)),
        stubs_are_taken_for_proof,
        "last sound copies",
    ),
    "rows beside files": (
        Plan(inline=1, episodes=((Damage.EVERY_COPY, Change.LEAVE),)),
        only_own_files_are_confirmed,
        "last sound copies",
    ),
    "lost folder": (
        Plan(1, 1, MANY, episodes=((Damage.FOLDER, Change.JOIN),)),
        many_lost_parts_cost_the_store,
        "set a sound store aside",
    ),
    "stalled refill": (
        Plan(
            3,
            3,
            has_lone_keyspace=True,
            loses_a_disk=True,
            episodes=((Damage.ROT, Change.PASSING),),
        ),
        a_stalled_refill_counts_as_copying,
        "the passed node does not return",
    ),
    "errors that pass": (
        Plan(1, 1, episodes=((Damage.ERRORS, Change.JOIN),)),
        a_moved_part_is_not_tried_again,
        "stay unreadable",
    ),
    "errors on a leaver": (
        Plan(2, 1, errors_ms=60_000, episodes=((Damage.ERRORS, Change.LEAVE),)),
        a_leaver_waits_for_no_disk,
        "last sound copies",
    ),
}


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_a_scenario_passes_and_catches_its_planted_bug(scenario, monkeypatch):
    plan, plant, complaint = SCENARIOS[scenario]
    with monkeypatch.context() as patch:
        plant(patch)
        caught = (it for it in range(TRIES) if complaint in str(DamageStorm(it, plan).run()))
        seed = next(caught, None)
    assert seed is not None
    assert DamageStorm(seed, plan).run() == []


def readings_in(storm, patch):
    """Play a storm, and return how often a replica was asked to read its files."""
    reconcile, readings = Exchange.reconcile, []

    def count(self, *spans):
        readings.append(self._reads_files)
        return reconcile(self, *spans)

    patch.setattr(Exchange, "reconcile", count)
    storm.run()
    return sum(readings)


def test_no_file_is_read_again_where_the_number_of_copies_stays(monkeypatch):
    storm = DamageStorm(0, Plan(3, 2, episodes=((Damage.ROT, Change.JOIN),)))
    assert readings_in(storm, monkeypatch) == 0


def test_a_node_that_is_short_of_space_waits_for_no_reading(monkeypatch):
    storm = DamageStorm(0, Plan(episodes=((Damage.ROT, Change.COPIES),)))
    storm.ring.preparations.append(
        lambda it: setattr(it.unowned_rows, "_is_short", lambda: True)
    )
    assert readings_in(storm, monkeypatch) == 0


def test_files_are_read_and_then_deleted_where_copies_become_fewer(monkeypatch):
    storm = DamageStorm(0, Plan(episodes=((Damage.ROT, Change.COPIES),)))
    readings = readings_in(storm, monkeypatch)
    assert (readings > 0, storm.complaints) == (True, [])
    assert sum(each.store.parts.count for each in storm.ring.machines) == storm.plan.parts


def test_a_leaver_that_has_handed_over_all_parts_advises_deleting_its_folder():
    storm, texts = DamageStorm(0, Plan()), []

    def depart(node):
        texts.append(departure_of(node, "here").text)

    storm.ring.preparations.append(lambda it: it.ring.when_left.append(partial(depart, it)))
    assert storm.run() == []
    assert [("keep here" in it, "delete here" in it) for it in texts] == [(False, True)]
