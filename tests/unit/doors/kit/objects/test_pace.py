"""A sweep runs when garbage has paid for it, and otherwise so seldom that its cost stays flat."""

from functools import partial

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.http.files.naming import Change
from anel.doors.http.files.store import FileStore
from anel.doors.kit import ring
from anel.doors.kit.objects.records import Metadata
from anel.doors.kit.objects.rows import versions_in_use
from anel.doors.kit.parts import pace, sweeper
from anel.doors.kit.parts.pace import pace_of
from anel.doors.kit.parts.sweeper import Sweeper
from anel.doors.kit.ring import is_first_alive
from anel.errors import Timeout
from anel.files.rows import PARTS, File, file_cells
from anel.limits import MIB
from anel.runtime.host.door_backend import DoorBackend
from tests.unit.doors.kit.objects.site import Site
from tests.unit.doors.kit.objects.test_sweeping import AGE_MS, LEASE_MS, live_rows

PERIOD_MS = 500
SWEEPS_MS = LEASE_MS + AGE_MS + 6 * PERIOD_MS  # For a due sweep and the two that follow it.
LONG_MS = PERIOD_MS << 7
QUIET = 20  # Objects, of four rows each.


class SweptSite(Site):
    """Every node runs its sweeper. `client` is the store of a node that does not sweep."""

    def __init__(self, objects=QUIET):
        super().__init__()
        self.client = next(it for it in self.stores if not is_first_alive(it.backend))
        self.sweeps, self.failures, self.sweepers = 0, 0, []
        self.is_short = False
        self.bucket("b")
        for number in range(objects):
            self.put("b", f"quiet{number}", b"x")
        for store in self.stores:
            store.parts.lease_ms = LEASE_MS
            scan, is_short = partial(self._scan, store), lambda: self.is_short
            self.sweepers.append(Sweeper(store.parts, scan, AGE_MS, is_space_needed=is_short))
            self.sweepers[-1].start(PERIOD_MS)
        self.store = self.client
        self.sweepers[0].request_sweep()  # It spends the credit of those uploads.
        self.wait(4 * PERIOD_MS)
        self.sweeps = 0

    async def _scan(self, store):
        self.sweeps += 1
        if self.failures:
            self.failures -= 1
            raise Timeout(ConsistencyLevel.QUORUM, 2, 1)
        return await versions_in_use(store.parts)

    def garbage(self):
        return live_rows(self, PARTS) - QUIET


@pytest.fixture(autouse=True)
def quick_turns(monkeypatch):
    for module in (pace, sweeper):
        monkeypatch.setattr(module, "FILE_SWEEP_PERIOD_MS", PERIOD_MS)
    monkeypatch.setattr(Sweeper.start, "__defaults__", (PERIOD_MS,))
    monkeypatch.setattr(pace, "_ROWS_PER_PERIOD", 2)  # At most LONG_MS for these rings.


@pytest.fixture
def site():
    site = SweptSite()
    site.wait(-site.store.backend.now_ms() % LONG_MS + 4 * PERIOD_MS)
    site.sweeps = 0  # No periodic sweep is due for half a minute.
    return site


def delete_a_copied_object(site):
    site.put("b", "a", bytes(300))
    site.run(site.store.share("b", "a"))
    site.run(site.store.delete("b", "a"))


def delete_without_fsync(site):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(DoorBackend, "waits_for_fsync", False)
        site.put("b", "a", bytes(300))
        site.run(site.store.delete("b", "a"))
        site.wait(PERIOD_MS)


def delete_a_bucket_with_an_open_upload(site):
    upload = site.run(site.store.create_upload(site.bucket("other"), "a", Metadata()))
    site.put_part("other", upload, 1, b"x")
    site.run(site.store.delete_bucket("other"))


def delete_a_tiny_object_while_space_is_short(site):
    site.is_short = True
    site.put("b", "a", b"x")
    site.run(site.store.delete("b", "a"))


def lose_the_answer_to_a_commit(site):
    async def lost():
        raise Timeout(ConsistencyLevel.QUORUM, 2, 1)

    async def upload():
        with site.store.intake("b") as intake:
            await intake.write(bytes(MIB))
            await intake.commit(lost())

    with pytest.raises(Timeout):
        site.run(upload())


@pytest.mark.parametrize(
    "leave_garbage",
    [
        delete_a_copied_object,
        delete_without_fsync,
        delete_a_bucket_with_an_open_upload,
        delete_a_tiny_object_while_space_is_short,
        lose_the_answer_to_a_commit,
    ],
)
def test_garbage_at_any_node_pays_for_its_sweeps(site, leave_garbage):
    leave_garbage(site)
    assert site.garbage()
    site.wait(SWEEPS_MS)
    assert not site.garbage()


def test_overwriting_a_tiny_object_leaves_bounded_garbage(site):
    for _ in range(200):
        site.put("b", "quiet0", b"y")
    site.wait(SWEEPS_MS)
    assert site.garbage() < 70  # An eighth of all rows, deleted ones included.


def test_objects_that_are_freed_at_once_start_no_sweep(site):
    for _ in range(3):
        site.put("b", "a", bytes(MIB))
    site.run(site.store.delete("b", "a"))
    site.wait(SWEEPS_MS)
    assert (site.sweeps, site.garbage()) == (0, 0)


def test_parts_that_a_long_download_holds_go_soon_after_it(site):
    stored = site.put("b", "a", bytes(300))
    site.run(site.store.parts.renew(stored.extents))
    site.run(site.store.delete("b", "a"))
    for _ in range(10):
        site.wait(LEASE_MS // 2)
        site.run(site.store.parts.renew(stored.extents))
    assert site.garbage() == 1
    site.wait(2 * SWEEPS_MS)
    assert not site.garbage()


def test_sweeps_end_with_the_garbage_even_while_space_is_short(site):
    site.is_short = True
    delete_a_copied_object(site)
    site.wait(2 * SWEEPS_MS)
    assert site.sweeps == 3


def test_the_next_sweeper_finishes_what_another_has_begun(site, monkeypatch):
    delete_a_copied_object(site)
    site.wait(LEASE_MS)
    assert site.sweeps == 1
    for module in (pace, ring):
        monkeypatch.setattr(module, "first_alive", lambda _: site.client.backend.node)
    site.wait(SWEEPS_MS)
    assert not site.garbage()


def test_a_sweep_that_fails_is_tried_again(site):
    site.failures = 2
    delete_a_copied_object(site)
    site.wait(SWEEPS_MS + 2 * PERIOD_MS)
    assert (site.failures, site.garbage()) == (0, 0)


def test_unreported_garbage_goes_with_time_or_when_it_is_hurried(site):
    site.run(site.store.write(b"never named"))
    site.wait(SWEEPS_MS)
    assert site.garbage() == 1
    site.sweepers[site.stores.index(site.client)].request_sweep()
    site.wait(SWEEPS_MS)
    assert not site.garbage()
    site.run(site.store.write(b"never named"))
    site.wait(LONG_MS + SWEEPS_MS)
    assert not site.garbage()


def test_periodic_sweeps_read_at_the_same_rate_beside_four_times_the_objects():
    objects_read = []
    for objects in (5, 20):
        site = SweptSite(objects)
        site.wait(2 * LONG_MS)
        objects_read.append(site.sweeps * objects)
    assert 0 < objects_read[1] <= 2 * objects_read[0]


def test_a_deleted_file_pays_for_a_sweep_of_files(site):
    backend = next(it.backend for it in site.stores if is_first_alive(it.backend))
    files = FileStore(backend, site.store.parts.draw)
    for number in range(100):
        site.run(files.change(str(number), Change(file_cells(File(MIB, b"", "", 0, b"v")))))
    assert not pace_of(files).claim_sweep()
    site.run(files.change("0", Change({})))
    assert pace_of(files).claim_sweep()


def test_the_sweepers_account_for_an_object_until_its_parts_are_gone(site):
    def waiting():
        return [each for it in site.sweepers for each in it.waiting()]

    assert waiting() == []
    delete_a_copied_object(site)
    site.wait(PERIOD_MS)
    while site.garbage():
        assert [each.stage for each in waiting()] == ["sweep objects"]
        site.wait(PERIOD_MS)
    site.wait(PERIOD_MS)
    assert waiting() == []
