"""Steps do what they say, end by themselves, and the liveness phase takes back what they left."""

import logging
from collections.abc import Iterator
from dataclasses import replace

import pytest

from anel.coordinator.quorums import Quorums
from anel.data.consistency import ConsistencyLevel, Quorum
from anel.errors import DiskFailed
from anel.simulation.script import Fault, Kind, Script, Step, draw_script
from anel.simulation.scripted import Scripted, play_script, scripted
from anel.simulation.world import MS, Weather

BASE = draw_script(1, nodes=3, duration_ms=4_000, faults=(), level=ConsistencyLevel.QUORUM)
STORMY = Weather(drop=0.5)


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def with_steps(*steps: Step, script: Script = BASE) -> Script:
    clients = [step for step in script.steps if step.kind is Kind.CLIENT]
    every = sorted([*clients, *steps], key=lambda step: step.at_ms)
    return replace(script, steps=tuple(every))


def step_of(kind: Kind) -> Step:
    jumps = kind is Kind.CLOCK_JUMP
    return Step(1_000, kind, 1 << 32, 1, (0, 2), 450 if jumps else 800, 40.0, STORMY)


class Watched(Scripted):
    """A run that looks at itself a little after its step, and at the end of the storm."""

    during: str = ""
    after: str = ""

    def _play(self, step: Step) -> None:
        super()._play(step)
        if step.kind is not Kind.CLIENT:
            self.world.schedule(100 * MS, lambda: setattr(self, "during", self.state()))

    def _play_liveness_phase(self) -> float:
        self.after = self.state()
        return super()._play_liveness_phase()

    def state(self) -> str:
        machine = self.ring.machines[1]
        nodes = [each.settings.node for each in self.ring.machines]
        cut = [
            f"{a}>{b}"
            for a in range(3)
            for b in range(3)
            if self.world.cuts.get((nodes[a], nodes[b]))
        ]
        env = machine.env
        return " ".join(
            [
                "up" if machine.node is not None else "down",
                *cut,
                *(["weather"] if self.world.weather is STORMY else []),
                *(["full"] if machine.store.is_full else []),
                *([f"sync {machine.sync_ms:g}"] if machine.sync_ms else []),
                *(["slow"] if env is not None and env.slow_ns else []),
                *([f"skew {machine.skew_us}"] if machine.skew_us else []),
            ]
        )


@pytest.mark.parametrize(
    ("kind", "during", "after"),
    [
        (Kind.WEATHER, "up weather", "up"),
        (Kind.CUT, "up 0>1 1>0 1>2 2>1", "up"),
        (Kind.CUT_ONE_WAY, "up 1>0 1>2", "up"),
        (Kind.CLOG, "up", "up"),
        (Kind.CRASH, "down", "up"),
        (Kind.SLOW_NODE, "up slow", "up"),
        (Kind.STALL, "up", "up"),
        (Kind.SLOW_SYNC, "up sync 40", "up"),
        (Kind.FULL_DISK, "up full", "up"),
        (Kind.ROT, "up", "up"),
        (Kind.ROTTEN_LOG, "down", "up"),
        (Kind.CLOCK_JUMP, "up skew 450000", "up skew 450000"),
    ],
)
def test_a_step_does_what_it_says_and_ends(kind: Kind, during: str, after: str) -> None:
    run = Watched(with_steps(step_of(kind)))
    verdict = run.run()
    assert (run.during, run.after) == (during, after)
    assert verdict.complaints == []
    assert run.played[0][1] == str(step_of(kind))


def test_a_failed_sync_ends_its_node_which_starts_again() -> None:
    run = Watched(with_steps(step_of(Kind.FAILED_SYNC)))
    assert run.run().complaints == []
    assert run.ring.failures == 1
    assert run.after == "up"


def test_a_power_cut_ends_all_and_all_come_back() -> None:
    run = Watched(with_steps(step_of(Kind.POWER_CUT)))
    assert run.run().complaints == []
    assert [machine.generation for machine in run.ring.machines] == [2, 2, 2]


def test_only_one_disk_is_damaged_at_a_time() -> None:
    first = step_of(Kind.ROTTEN_LOG)
    second = replace(first, at_ms=1_001, number=(1 << 32) + 1, node=0)
    run = Watched(with_steps(first, second))
    assert run.run().complaints == []
    assert "skipped, because another disk is being refilled" in [
        words for _, words in run.played
    ]


@pytest.mark.parametrize("clients", ["plain", "cql"])
def test_a_script_played_twice_ends_alike(clients: str) -> None:
    cql = clients == "cql"
    script = draw_script(5, cql=cql, nodes=3, duration_ms=5_000, faults=tuple(Fault))
    one, again = play_script(script), play_script(script)
    assert one == again
    assert one.acknowledged > 0
    assert one.digest != play_script(replace(script, seed=6)).digest


def test_progress_is_told_and_never_goes_back() -> None:
    told: list[float] = []
    scripted(BASE, progress=told.append).run()
    assert told == sorted(told)
    assert 0 <= told[0] <= told[-1] <= 1


def test_a_quorum_of_one_is_complained_of(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Quorums, "of", lambda *_: Quorum(1))
    assert play_script(draw_script(0, level=ConsistencyLevel.QUORUM)).complaints


def test_what_a_node_raises_is_a_complaint_that_says_where() -> None:
    class Breaks(Scripted):
        def _play_liveness_phase(self) -> float:
            raise DiskFailed("no more")

    verdict = Breaks(BASE).run()
    (complaint,) = verdict.complaints
    assert complaint.startswith("the run crashed: DiskFailed: S3: no more (")
    assert "unit/simulation/test_scripted.py:" in complaint
    assert verdict.acknowledged > 0


def test_a_node_that_takes_a_living_one_for_dead_is_complained_of() -> None:
    class Estranged(Scripted):
        def _is_healed(self) -> bool:
            return True

        def _judge(self, healed_ms: float) -> object:  # type: ignore[override]
            node = self.ring.machines[0].node
            assert node is not None
            node.membership.live_peers = list  # type: ignore[method-assign]
            return super()._judge(healed_ms)

    assert any("considers live nodes dead" in c for c in Estranged(BASE).run().complaints)
