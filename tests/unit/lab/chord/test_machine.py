"""Chord machines in the imagined world: golden look-ups, joins, deaths, storms."""

from collections.abc import Iterable, Iterator
from random import Random

import pytest

from anel.env import NodeId
from anel.lab.chord.core import Settings
from anel.lab.chord.joining import Step
from anel.lab.chord.lookup import Outcome
from anel.lab.chord.machine import ChordMachine
from anel.lab.chord.messages import Contact, Keys
from anel.lab.chord.rules import Rule, successor
from anel.lab.experiments.chord.chord_world import ChordRing, contact_of, flaws
from anel.limits import CHORD_CALLS_MAX
from anel.simulation.world import World
from tests.unit.lab.chord.golden import (
    BITS,
    EXTRA,
    NODES,
    OWNER,
    PAIRS,
    PATHS,
    PATHS_BEYOND,
    SIZE,
)
from tests.unit.lab.chord.storm import BRISK, SETTLE_ROUNDS, Storm, one_ordered_ring, settle

FIGURE = Settings(bits=BITS, successors=3, period_min_ms=500, period_max_ms=1_500)


def figure(settings: Settings = FIGURE, seed: int = 1) -> ChordRing:
    ring = ChordRing(World(seed), settings)
    ring.stand(NODES)
    return ring


def look_up_all(ring: ChordRing, *, by_forwarding: bool) -> dict[tuple[int, int], Outcome]:
    found: dict[tuple[int, int], Outcome] = {}
    for source, key in PAIRS:
        machine = ring.machines[source]
        look_up = machine.forward if by_forwarding else machine.look_up
        look_up(key, lambda outcome, pair=(source, key): found.__setitem__(pair, outcome))  # type: ignore[misc]
    ring.world.run(500)
    return found


@pytest.mark.parametrize("by_forwarding", [False, True])
@pytest.mark.parametrize(
    ("rule", "paths"), [(Rule.AT_OR_BEYOND, PATHS), (Rule.BEYOND, PATHS_BEYOND)]
)
def test_machines_take_all_288_golden_paths(
    rule: Rule, paths: dict[tuple[int, int], tuple[int, ...]], *, by_forwarding: bool
) -> None:
    # With one successor: a longer list would shorten ways.
    ring = figure(Settings(bits=BITS, successors=1, rule=rule))
    found = look_up_all(ring, by_forwarding=by_forwarding)
    assert {pair: tuple(outcome.path) for pair, outcome in found.items()} == paths


def test_machines_use_the_entries_that_the_figure_draws() -> None:
    found = look_up_all(figure(Settings(bits=BITS, successors=1)), by_forwarding=False)
    for pair, (path, entries) in EXTRA["fig05_04_entries"].items():
        source, key = map(int, pair.split("->"))
        assert (found[source, key].path, found[source, key].entries) == (path, entries)


def test_machines_of_the_books_ring_of_8_bits_take_its_paths() -> None:
    book = EXTRA["chord_m8"]
    ring = ChordRing(World(1), Settings(bits=8, successors=1))
    ring.stand(book["nodes"])
    found: dict[str, list[int]] = {}
    for pair in book["lookups"]:
        source, key = map(int, pair.split("->"))
        machine = ring.machines[source]
        machine.look_up(key, lambda outcome, pair=pair: found.update({pair: outcome.path}))  # type: ignore[misc]
    ring.world.run(500)
    assert found == book["lookups"]


def test_a_successor_list_shortens_ways_and_finds_the_same_owners() -> None:
    short = look_up_all(figure(), by_forwarding=False)
    long = look_up_all(figure(Settings(bits=BITS, successors=1)), by_forwarding=False)
    assert {p: o.owner and o.owner.identifier for p, o in short.items()} == {
        pair: OWNER[pair[1]] for pair in PAIRS
    }
    assert sum(o.hops for o in short.values()) < sum(o.hops for o in long.values())


def test_a_ring_grows_from_one_node_to_the_figures_tables() -> None:
    ring = ChordRing(World(3), FIGURE)
    ring.join(14, ())
    for node in (1, 28, 4, 20, 9, 11, 21, 18):
        ring.join(node, (14,))
        ring.world.run(500)
    assert settle(ring) < SETTLE_ROUNDS
    assert ring.members() == NODES
    assert [ring.machines[28].core.known.finger(entry) for entry in range(1, 6)] == [
        contact_of(node) for node in (1, 1, 1, 4, 14)
    ]


def test_a_newcomer_gets_the_keys_between_its_predecessor_and_itself() -> None:
    ring = figure()
    steps: list[Step] = []
    for key in range(SIZE):
        ring.machines[OWNER[key]].core.held[key] = b"%d" % key
    ring.join(7, (20,), steps.append)
    ring.world.run(100)
    assert steps == list(Step)
    assert sorted(ring.machines[7].core.held) == [5, 6, 7]
    assert sorted(ring.machines[9].core.held) == [8, 9]
    assert sum(len(machine.core.held) for machine in ring.machines.values()) == SIZE


def test_once_a_and_s_know_of_a_newcomer_every_look_up_is_right_though_tables_are_stale() -> (
    None
):
    ring = figure(Settings(bits=BITS, successors=3, period_min_ms=10**9, period_max_ms=10**9))
    ring.join(7, (20,))
    ring.world.run(200)
    found: list[tuple[int, int | None]] = []
    for source in ring.members():
        for key in range(SIZE):
            ring.machines[source].look_up(
                key, lambda o: found.append((o.key, o.owner and o.owner.identifier))
            )
    ring.world.run(500)
    assert flaws(ring)
    assert len(found) == 10 * SIZE
    assert all(owner == successor(ring.members(), key) for key, owner in found)


@pytest.mark.parametrize("fills", [False, True])
def test_a_newcomer_may_look_all_its_fingers_up_at_once(*, fills: bool) -> None:
    never = 10**9
    ring = figure(
        Settings(
            bits=BITS,
            successors=2,
            period_min_ms=never,
            period_max_ms=never,
            fills_fingers=fills,
        )
    )
    ring.join(7, (20,))
    ring.world.run(1_000)
    missing = [each.entry for each in flaws(ring) if each.node == 7 and each.table == "finger"]
    assert missing == ([] if fills else [3, 4, 5])


def test_keys_whose_handing_over_is_lost_stay_where_they_are() -> None:
    ring = figure()
    ring.machines[9].core.held = {5: b"five"}
    original = ring.machines[9].core.env.send

    def deaf(peer: NodeId, message: bytes) -> bool:
        return peer == contact_of(7).node or original(peer, message)

    ring.join(7, (20,))
    ring.machines[9].core.env.send = deaf  # type: ignore[method-assign]
    ring.world.run(100)
    assert ring.machines[9].core.held == {5: b"five"}
    assert not ring.machines[7].is_member
    ring.machines[9].core.env.send = original  # type: ignore[method-assign]
    assert settle(ring) < SETTLE_ROUNDS
    ring.world.run(3_000)
    assert ring.machines[7].core.held == {5: b"five"}


def test_who_leaves_hands_over_its_keys_and_nobody_times_out_on_its_neighbours() -> None:
    ring = figure()
    ring.machines[9].core.held = {5: b"five", 9: b"nine"}
    ring.leave(9)
    ring.world.run(50)
    assert 9 not in ring.machines
    assert ring.machines[11].core.held == {5: b"five", 9: b"nine"}
    assert ring.machines[4].core.known.successor == contact_of(11)
    assert ring.machines[11].core.known.predecessor == contact_of(4)


def test_who_dies_without_a_word_costs_a_time_out_and_no_answer() -> None:
    ring = figure()
    ring.kill(28)
    found: list[Outcome] = []
    ring.machines[1].look_up(26, found.append)
    ring.world.run(2_000)
    assert found[0].owner == contact_of(1)
    assert found[0].timeouts >= 1
    assert settle(ring) < SETTLE_ROUNDS


def test_two_nodes_cannot_have_one_identifier() -> None:
    ring = ChordRing(World(1), FIGURE)
    ring.stand([1, 9])
    twin = ChordMachine(ring.env_of(1), contact_of(9)._replace(node=NodeId(b"another")), FIGURE)
    twin._joining._found_successor(Outcome(9, contact_of(9), [], []))
    assert twin.is_refused


def test_a_ring_of_two_of_which_one_dies_is_a_ring_of_one_that_owns_every_key() -> None:
    ring = ChordRing(World(1), FIGURE)
    ring.stand([1, 9])
    ring.kill(9)
    ring.world.run(20_000)
    assert all(ring.machines[1].core.known.owns(key) for key in range(SIZE))


def test_a_node_falsely_suspected_comes_back() -> None:
    ring = figure()
    others = [contact_of(node).node for node in NODES if node != 14]
    for other in others:
        ring.world.cut(contact_of(14).node, other)
    ring.world.run(4_000)
    assert all(
        contact_of(14) not in ring.machines[node].core.known.successors for node in (9, 11)
    )
    ring.world.heal()
    assert settle(ring) < SETTLE_ROUNDS


def test_a_ring_cut_in_two_halves_becomes_one_again() -> None:
    ring = ChordRing(World(5), BRISK)
    nodes = sorted(Random(5).sample(range(1 << 16), 20))
    ring.stand(nodes)
    for left in nodes[::2]:
        for right in nodes[1::2]:
            ring.world.cut(contact_of(left).node, contact_of(right).node)
            ring.world.cut(contact_of(right).node, contact_of(left).node)
    ring.world.run(6_000)
    assert one_ordered_ring(ring)[0].startswith("2 rings")
    ring.world.heal()
    assert settle(ring) < SETTLE_ROUNDS


@pytest.mark.parametrize("seed", range(3))
def test_a_storm_without_loss_leaves_one_ordered_ring_throughout(seed: int) -> None:
    storm = Storm(seed, drop=0)
    assert storm.play(30) < SETTLE_ROUNDS
    assert not storm.wrong


@pytest.mark.parametrize("seed", range(3))
def test_after_a_storm_with_loss_the_ring_is_ideal_again(seed: int) -> None:
    assert Storm(seed, drop=0.1).play(30) < SETTLE_ROUNDS


def test_look_ups_after_a_storm_are_right() -> None:
    storm = Storm(9, drop=0.05)
    storm.play(30)
    random, members, found = Random(1), storm.ring.members(), []
    for _ in range(50):
        key = random.getrandbits(16)
        machine = storm.ring.machines[random.choice(members)]
        machine.look_up(key, lambda outcome: found.append((outcome.key, outcome.owner)))
    storm.world.run(2_000)
    assert found == [(key, contact_of(successor(members, key))) for key, _ in found]


class ListlessMachine(ChordMachine):
    """Chord as first published: a joiner takes its successor alone, without its list."""

    def start(self, contacts: Iterable[Contact] = ()) -> None:
        follow = self.core.known.follow

        def alone(head: Contact, rest: Iterable[Contact]) -> bool:
            del rest
            return follow(head, ())

        self.core.known.follow = alone  # type: ignore[method-assign]
        super().start(contacts)


def test_a_joiner_without_its_successors_list_breaks_the_ring() -> None:
    def flawed() -> Iterator[str]:
        for seed in range(10):
            storm = Storm(seed, drop=0, make=ListlessMachine)
            storm.play(30)
            yield from storm.wrong

    assert any("no living successor" in each or "rings" in each for each in flawed())


def test_a_chord_run_repeats_itself() -> None:
    runs = []
    for _ in range(2):
        storm = Storm(4, drop=0.1)
        storm.play(10)
        runs.append(storm.world.digest)
    assert runs[0] == runs[1]


def test_without_hop_acks_a_dead_hop_loses_a_forwarded_look_up_and_with_them_it_does_not() -> (
    None
):
    found: dict[bool, list[Outcome]] = {False: [], True: []}
    for has_acks, outcomes in found.items():
        ring = figure(Settings(bits=BITS, successors=3, has_hop_acks=has_acks))
        ring.kill(18)
        ring.machines[1].forward(19, outcomes.append)
        ring.world.run(5_000)
    assert [each.owner for each in found[False]] == [None]
    assert [each.owner for each in found[True]] == [contact_of(20)]


def test_questions_that_wait_are_bounded() -> None:
    ring, found = figure(), list[Outcome]()
    ring.world.cut(contact_of(1).node, contact_of(18).node)
    for _ in range(CHORD_CALLS_MAX + 5):
        ring.machines[1].look_up(19, found.append)
        ring.machines[1].forward(19, found.append)
    machine = ring.machines[1]
    assert len(machine.core.calls.waiting) == CHORD_CALLS_MAX
    assert len(machine.relay.waiting) == CHORD_CALLS_MAX
    ring.world.run(30_000)
    assert len(found) == 2 * (CHORD_CALLS_MAX + 5)
    assert not machine.relay.waiting


def test_keys_from_an_earlier_life_of_a_question_are_kept_only_when_sent_along() -> None:
    ring = figure()
    machine = ring.machines[4]
    machine.hear(contact_of(9).node, Keys(77, is_adopted=True, held={3: b"three"}))
    assert machine.core.held == {}
    machine.hear(contact_of(9).node, Keys(0, is_adopted=True, held={3: b"three"}))
    assert machine.core.held == {3: b"three"}
