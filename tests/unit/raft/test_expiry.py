"""Under test: anel.raft.read_index: no read sees a value expire that an entry in flight relies on."""

import pytest

from anel.data import row
from anel.data.mutation import ROW
from anel.doors.cql.conditional.judging import ConditionValidator
from anel.doors.cql.conditional.payload import Payload
from anel.programs.program import Moment
from anel.raft.leading.in_flight import NEVER_MS, InFlight
from tests.kit.far_groups import FarRing
from tests.kit.groups import read_at_leaders_only

MINE, NIL = b"$4\r\nmine\r\n", b"$-1\r\n"
LEASE_MS = 2_000


def reads_around_a_renewal(reader: int) -> list[object]:
    """Renew a lease just before its end; read it after that end, and after the renewal."""
    ring = FarRing(60)
    end_ms = ring.ring.now_ms() + LEASE_MS
    ring.finish(ring.call(0, b"set", b"lease", b"mine", b"pxat", b"%d" % end_ms))
    for index in range(3):  # Heartbeats then overtake the entry.
        ring.ring.machines[ring.indexes[index]].sync_ms = 100
    ring.world.run(end_ms - 20 - ring.ring.now_ms())
    renewal = ring.call(0, b"pexpire", b"lease", b"60000")
    ring.world.run(21)
    during = ring.call(reader, b"get", b"lease")
    assert ring.finish(renewal, during)[0] == b":1\r\n"
    return ring.finish(during, ring.call(reader, b"get", b"lease"))


@pytest.fixture(params=["leader's replica", "follower's replica", "leader's queue"])
def reader(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> int:
    if request.param == "leader's queue":
        read_at_leaders_only(monkeypatch)
    return int(request.param == "follower's replica")


def test_a_read_waits_for_a_renewal_that_is_in_flight_at_the_expiry(reader: int) -> None:
    assert reads_around_a_renewal(reader) == [MINE, MINE]


def test_a_read_that_ignores_the_renewal_sees_the_key_come_back(
    reader: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(InFlight, "expiry_after", lambda *_: NEVER_MS)
    assert reads_around_a_renewal(reader) == [NIL, MINE]


def test_an_entry_in_flight_keeps_no_other_key_from_expiring(reader: int) -> None:
    ring = FarRing(200)
    end_ms = ring.ring.now_ms() + LEASE_MS
    ring.finish(
        ring.call(0, b"set", b"lease", b"mine", b"pxat", b"%d" % (end_ms - 5)),
        ring.call(0, b"set", b"other", b"mine", b"pxat", b"%d" % end_ms),
    )
    ring.world.run(end_ms - 20 - ring.ring.now_ms())
    ring.call(0, b"pexpire", b"lease", b"60000")
    ring.world.run(21)
    assert ring.finish(ring.call(reader, b"get", b"other")) == [NIL]


def test_a_cql_condition_tells_which_expiry_it_relies_on() -> None:
    cells = [row.expiring_cell(b"a", b"1", 1, 500), row.expiring_cell(b"b", b"1", 1, 2_000)]
    moment = Moment(2, 1_000, 0, relied_on=[])
    ConditionValidator(Payload(), {ROW: row.encode(cells)}, moment).live(ROW)
    assert moment.relied_on == [2_000]
