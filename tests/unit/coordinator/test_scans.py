"""Scans leave room for others: pages read in one turn, and asked for at once, are few."""

from collections.abc import Callable

from anel.coordinator.coordinator import end_of
from anel.coordinator.merged_page import MergedPage, PageQuery
from anel.coordinator.replica import ScanTurns
from anel.data.consistency import ConsistencyLevel
from anel.limits import SCAN_PAGES_MAX, SLICE_NS_MAX
from tests.unit.coordinator.cluster import TABLE, Cluster


class SlowWorld:
    """Time goes on with each read, and callbacks run when a test says so."""

    def __init__(self) -> None:
        self.time_ns = 0
        self.posted: list[Callable[[], None]] = []

    def now_ns(self) -> int:
        return self.time_ns

    def post(self, callback: Callable[[], None]) -> None:
        self.posted.append(callback)


def test_a_turn_reads_pages_for_a_millisecond() -> None:
    world = SlowWorld()
    turns = ScanTurns(world)  # type: ignore[arg-type]
    done: list[int] = []

    def read(number: int) -> None:
        world.time_ns += SLICE_NS_MAX // 4
        done.append(number)

    for number in range(10):
        turns.run(lambda number=number: read(number))  # type: ignore[misc]
    counts = [len(done)]
    while world.posted:
        world.posted.pop()()
        counts.append(len(done))
    assert counts == [4, 8, 10]
    assert done == list(range(10))


def test_a_node_asks_for_few_pages_of_scans_at_once() -> None:
    made = Cluster(3, 3)
    answers: list[object] = []
    coordinator = made.nodes[0].coordinator
    for peer in (1, 2):
        made.hold(0, peer)
    for _ in range(5 * SCAN_PAGES_MAX):
        coordinator.read_page(
            PageQuery(TABLE, TABLE.id, end_of(TABLE.id), ConsistencyLevel.ALL), answers.append
        )
    made.run()
    assert made.nodes[1].replica.pages == made.nodes[2].replica.pages == 0
    assert made.nodes[0].replica.pages == SCAN_PAGES_MAX
    for peer in (1, 2):
        made.release(0, peer)
    made.run()
    assert len(answers) == 5 * SCAN_PAGES_MAX
    assert all(isinstance(answer, MergedPage) for answer in answers)
