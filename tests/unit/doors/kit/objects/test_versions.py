"""Versions in the object store: their order, their cost, lifecycle rules, and restores."""

from random import Random

import pytest

from anel.backup.reading.copies import Copies, NodeCopy
from anel.backup.restoring.preflight import Preflight
from anel.doors.kit.backups.objects import Verdict, Wanted
from anel.doors.kit.objects import evaluator, history, restored
from anel.doors.kit.objects.records import ENABLED, NULL, SUSPENDED, Metadata, Rule
from anel.errors import CommandFailed
from anel.programs.rows import Rows
from tests.simulation.storms.backup_storm import MemoryCopy
from tests.simulation.storms.restores import SimulatedLink, plan_for, restore
from tests.unit.doors.kit.objects.site import Site


class Bucket:
    def __init__(self, site, name, *, is_new=True):
        self.site, self.store, self.name = site, site.store, name
        if is_new:
            site.bucket(name)

    def set(self, state):
        self.site.run(self.store.configure(self.name, "versioning", b"", versioning=state))
        return self

    def apply(self, *rules):
        self.site.run(self.store.configure(self.name, "lifecycle", b"", rules=rules))
        self.site.wait(1_000)

    def put(self, key, size=0, **options):
        """Add a version, which the tests know by its size."""
        return self.site.put(self.name, key, bytes(size), **options).version_id

    def delete(self, key, version_id=""):
        return self.site.run(self.store.delete(self.name, key, version_id))

    def listed(self, limit=1000, **selection):
        found, after, after_id = [], "", ""
        while True:
            page = self.site.run(
                self.store.list_versions(
                    self.name, after=after, after_id=after_id, limit=limit, **selection
                )
            )
            found += sorted(
                [*page.entries, *page.prefixes], key=lambda it: getattr(it, "key", it)
            )
            if page.next is None:
                return found
            after, after_id = page.next, page.entries[-1].place_id if page.entries else ""

    def sizes(self, key):
        return [None if it.is_marker else it.size for it in self.listed() if it.key == key]


@pytest.fixture(scope="module")
def site():
    return Site(1)


def test_random_requests_leave_the_histories_of_a_model(site, monkeypatch):
    monkeypatch.setattr(
        evaluator, "OBJECT_ROWS_SCANNED_MAX", 2
    )  # Deleted rows end scans early.
    random, bucket = Random(1), Bucket(site, "model")
    keys = ["a", "a\0", "a\0\0", "a\0f", "a/", "a/a", "a/b", "a0", "b/\U0001f600"]
    model = {key: [] for key in keys}  # The id and the size of each version, the newest first.
    for key in keys[::2]:
        bucket.put(key)
        model[key] = [(NULL, 0)]
    bucket.set(state := ENABLED)
    for step in range(1, 301):
        key, share = random.choice(keys), random.random()
        if share < 0.05:
            bucket.set(state := SUSPENDED if state == ENABLED else ENABLED)
        elif share < 0.5:
            named, _ = random.choice([*model[key], (NULL, 0)])
            assert bool(bucket.delete(key, named)) == (named in dict(model[key]))
            model[key] = [each for each in model[key] if each[0] != named]
        else:
            size = step if share < 0.85 else None
            new = bucket.put(key, size) if size else bucket.delete(key).version_id
            assert (new == NULL) == (state == SUSPENDED)
            model[key] = [(new, size), *(each for each in model[key] if each[0] != new)]
        if step % 30:
            continue
        whole = [(k, *it, n == 0) for k in keys for n, it in enumerate(model[k])]
        folded = [each for each in whole if "/" not in each[0]]
        folded += {(each[0][:2],) for each in whole if "/" in each[0]}
        for selection, expected in (
            ({}, whole),
            ({"prefix": "a\0"}, [each for each in whole if each[0].startswith("a\0")]),
            ({"delimiter": "/"}, sorted(folded, key=lambda each: each[0])),
        ):
            assert list(map(told, bucket.listed(random.randint(1, 9), **selection))) == expected
        live = {key: own[0][1] for key, own in model.items() if own and own[0][1] is not None}
        assert {key: len(site.read("model", key)) for key in site.keys("model")} == live


def test_a_listing_that_stops_at_a_deleted_row_shows_a_revived_version(site, monkeypatch):
    monkeypatch.setattr(evaluator, "OBJECT_ROWS_SCANNED_MAX", 1)
    bucket = Bucket(site, "revived").set(ENABLED)
    ids = [bucket.put("key", size) for size in range(10)]
    while len(ids) > 1:
        bucket.delete("key", ids.pop())
        assert bucket.sizes("key") == list(range(len(ids)))[::-1]


def told(listed):
    if isinstance(listed, str):
        return (listed,)
    size = None if listed.is_marker else listed.size
    return listed.key, listed.version_id or NULL, size, listed.noncurrent_ms is None


def test_many_versions_cost_a_read_and_a_listing_nothing(site, monkeypatch):
    bucket, count, costs = Bucket(site, "cost").set(ENABLED), Rows._count, []

    def counted(rows, raw):
        costs[-1] += 1
        count(rows, raw)

    first = bucket.put("folder/hot")
    for more in (5, 100):  # A listing reads a few rows of a folder before it seeks.
        for _ in range(more):
            bucket.put("folder/hot")
        with monkeypatch.context() as patch:
            patch.setattr(Rows, "_count", counted)
            costs.append(0)
            site.run(site.store.get("cost", "folder/hot"))
            site.run(site.store.get("cost", "folder/hot", first))
            site.keys("cost")
            site.run(site.store.list_versions("cost", delimiter="/"))
            site.run(site.store.list_versions("cost", limit=1))
    assert 0 < costs[0] == costs[1]


@pytest.mark.parametrize("rows_max", [2, 1_000])
def test_rules_expire_versions_and_markers(site, monkeypatch, rows_max):
    monkeypatch.setattr(evaluator, "OBJECT_ROWS_SCANNED_MAX", rows_max)
    bucket = Bucket(site, f"rules-{rows_max}").set(ENABLED)
    for size in range(5):
        for key in ("kept", "gone", "expired", "other"):
            bucket.put(key, size)
        bucket.put("tagged", size, metadata=Metadata(tags={"odd": str(size % 2)}))
    bucket.delete("gone")
    bucket.delete("other")
    bucket.put("late", 0)
    site.wait(10_000)
    bucket.put("late", 1)  # Only now does the first begin to count as noncurrent.
    rules = (
        Rule(prefix="kept", noncurrent_after_ms=5_000, noncurrent_kept=2),
        Rule(prefix="gone", noncurrent_after_ms=5_000),
        Rule(prefix="late", noncurrent_after_ms=600_000 if rows_max == 2 else 5_000),
        Rule(prefix="expired", expire_after_ms=5_000),
        Rule(tags={"odd": "1"}, noncurrent_after_ms=5_000),
        Rule(removes_markers=True),
    )
    bucket.apply(*rules)
    site.wait(30_000 * (rows_max == 2))
    assert {key: bucket.sizes(key) for key in ("kept", "gone", "late", "expired")} == {
        "kept": [4, 3, 2],
        "gone": [],
        "late": [1, 0],
        "expired": [None, 4, 3, 2, 1, 0],
    }
    assert (bucket.sizes("tagged"), bucket.sizes("other")) == ([4, 2, 0], [None, 4, 3, 2, 1, 0])


def test_no_id_returns_above_a_version_whose_stamp_is_ahead_of_the_clock(site, monkeypatch):
    bucket = Bucket(site, "restored").set(ENABLED)
    with monkeypatch.context() as patch:
        patch.setattr(history, "max", lambda *stamps: max(stamps) + 10**9, raising=False)
        bucket.put("key")
    deleted = bucket.put("key", 1)
    bucket.delete("key", deleted)
    bucket.put("key", 2)
    bucket.delete("key", deleted)  # A late retry.
    assert bucket.sizes("key") == [2, 0]


class Backup:
    def __init__(self, site):
        site.wait(500)
        machine = site.ring.ring.machines[0]
        self._copies = Copies([NodeCopy.of(machine.settings.node, MemoryCopy(machine.store))])
        self._link = SimulatedLink(site.ring.ring, Random(1))

    def merge(self, *selection, **part):
        """Restore a bucket; return the names of what was left out, which a dry run foresees."""
        wanted = Wanted("bucket", *selection, **part)
        plan = plan_for("backup", self._link.wall_ms())._replace(selection=wanted, merge=True)
        foreseen = Preflight(self._copies, plan, self._link, print).survey()
        report = restore(self._copies, plan, self._link)
        names = [name for each in report.left_out for name in each["names"]]
        lacking = (Verdict.CHANGED, Verdict.NONCURRENT)
        assert sum(n for it, n in foreseen.items() if it.verdict in lacking) == len(names)
        return names


def test_a_restore_keeps_every_version_and_a_merge_every_current_one(site):
    bucket = Bucket(site, "backed-up")
    bucket.put("pruned", 9)
    bucket.set(ENABLED)
    keys = ("pruned", "reverted", "emptied", "deleted")
    ids = {(key, size): bucket.put(key, size) for size in (1, 2) for key in keys}
    bucket.delete("deleted")
    before, backup = bucket.listed(), Backup(site)
    assert backup.merge("backed-up", "copy") == []
    assert Bucket(site, "copy", is_new=False).listed() == before
    assert site.read("copy", "pruned") == bytes(2)

    backup.merge("backed-up", "part", keys=("deleted",), prefixes=("pruned",))
    wanted = [each for each in before if each.key in ("deleted", "pruned")]
    assert Bucket(site, "part", is_new=False).listed() == wanted

    bucket.put("pruned", 3)
    bucket.delete("pruned", NULL)
    for key, size in ("pruned", 2), ("reverted", 2), ("emptied", 1), ("emptied", 2):
        bucket.delete(key, ids[key, size])
    assert sorted(backup.merge("backed-up")) == [
        f"object {key} of bucket backed-up" for key in ("pruned", "reverted")
    ]
    assert list(map(bucket.sizes, keys)) == [[3, 2, 1, 9], [1], [2, 1], [None, 2, 1]]


def test_a_restore_names_the_objects_that_stay_deleted_or_overwritten(site):
    bucket = Bucket(site, "undone")
    bucket.put("null")
    bucket.set(ENABLED)
    for key in ("deleted", "overwritten", "untouched"):
        bucket.put(key, 1)
    backup = Backup(site)
    marker = bucket.delete("deleted")
    bucket.delete("null")
    bucket.put("overwritten", 2)
    names = [f"object {key} of bucket undone" for key in ("deleted", "null", "overwritten")]
    assert sorted(backup.merge("undone")) == names

    bucket.delete("deleted", marker.version_id)  # As the report advises.
    assert sorted(backup.merge("undone")) == names[1:]
    assert site.read("undone", "deleted") == bytes(1)


def test_a_restore_by_prefix_brings_the_key_that_equals_the_prefix(site):
    bucket = Bucket(site, "prefixed")
    for key in ("a", "a/", "a/1"):
        bucket.put(key)
    Backup(site).merge("prefixed", "by-prefix", prefixes=("a/",))
    assert site.keys("by-prefix") == ["a/", "a/1"]


def test_a_key_stays_deleted_if_its_marker_expires_during_a_restore(site, monkeypatch):
    bucket = Bucket(site, "hidden").set(ENABLED)
    for size in (1, 2):
        bucket.put("key", size)
    marker, copy = bucket.delete("key"), Bucket(site, "still-hidden").set(ENABLED)

    def after_the_rule(reader, wanted):
        copy.delete("key", marker.version_id)
        return find(reader, wanted)

    find = restored.VERSIONS.find
    monkeypatch.setattr(restored, "VERSIONS", restored.VERSIONS._replace(find=after_the_rule))
    Backup(site).merge("hidden", "still-hidden")
    assert copy.sizes("key") == [None, 2, 1]


def test_versions_are_restored_only_where_they_can_be_kept(site):
    Bucket(site, "source").set(ENABLED).put("key")
    backup, plain = Backup(site), Bucket(site, "plain")
    with pytest.raises(CommandFailed, match="the ring's bucket plain has no versioning"):
        backup.merge("source", "plain")
    assert plain.listed() == []
