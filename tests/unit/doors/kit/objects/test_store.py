"""Buckets, objects, copies and uploads on a simulated ring."""

from random import Random

import pytest

from anel.doors.kit.object_rows import object_in
from anel.doors.kit.objects import evaluator
from anel.doors.kit.objects.records import (
    DAY_MS,
    Condition,
    Content,
    Event,
    Metadata,
    Notification,
    Object,
    Rule,
)
from anel.files.rows import PART_BYTES
from anel.flow import gather
from tests.unit.doors.kit.objects.site import Site, refused

DATA = Random(1).randbytes(PART_BYTES + 100)


@pytest.fixture(scope="module")
def site():
    return Site()


def test_a_bucket_exists_from_its_creation_to_its_deletion(site):
    store = site.store
    with refused("NoSuchBucket"):
        site.put("life", "a")
    site.run(store.create_bucket("life", "eu-west-1", {"tagging": b"old"}))
    with refused("BucketAlreadyOwnedByYou"):
        site.bucket("life")
    site.run(store.configure("life", "cors", b"rules"))
    bucket = site.run(site.stores[1].get_bucket("life"))
    assert (bucket.region, bucket.documents) == (
        "eu-west-1",
        {"tagging": b"old", "cors": b"rules"},
    )
    assert "life" in [each.name for each in site.run(store.list_buckets())]
    site.put("life", "a/b")
    upload = site.run(store.create_upload("life", "c", Metadata()))
    with refused("BucketNotEmpty"):
        site.run(store.delete_bucket("life"))
    assert site.run(store.delete("life", "a/b"))
    site.run(store.delete_bucket("life"))
    assert "life" not in [each.name for each in site.run(store.list_buckets())]
    with refused("NoSuchBucket"):
        site.keys("life")
    site.bucket("life")
    assert site.run(store.get_bucket("life")).documents == {}
    with refused("NoSuchUpload"):
        site.run(store.get_upload("life", "c", upload.id))


def test_a_write_that_races_with_the_deletion_of_its_bucket_is_kept_or_refused(site):
    async def attempt(call):
        try:
            await call
        except evaluator.ObjectError:
            return False
        return True

    async def put_after(name, delay_ms):
        await site.store.ring.sleep(delay_ms)
        return await attempt(site.stores[1].put(name, "k", Content((), 1 << 60), ""))

    outcomes = set()
    for delay_ms in (0, 5, 10, 20, 40, 500):
        name = site.bucket(f"race-{delay_ms}")
        both = [
            lambda name=name, delay_ms=delay_ms: put_after(name, delay_ms),
            lambda name=name: attempt(site.store.delete_bucket(name)),
        ]
        outcomes.add(tuple(site.run(gather(site.store.backend, both))))
    assert outcomes == {(True, False), (False, True)}


def test_an_object_that_arrives_after_the_check_for_emptiness_keeps_its_bucket(
    site, monkeypatch
):
    name, list_versions = site.bucket("late"), site.store.list_versions
    upload = site.run(site.store.create_upload(name, "open/a", Metadata()))

    async def list_and_then_put(bucket, limit):
        page = await list_versions(bucket, limit=limit)
        await site.store.put(bucket, "k", Content((), 1 << 60), "")
        return page

    monkeypatch.setattr(site.store, "list_versions", list_and_then_put)
    with refused("BucketNotEmpty"):
        site.run(site.store.delete_bucket(name))
    assert site.keys(name) == ["k"]
    assert site.run(site.store.list_uploads(name)).entries == [upload]


def test_an_object_is_read_whole_and_in_ranges_at_another_node(site):
    name = site.bucket("read")
    written = site.put(name, "a", DATA, metadata=Metadata({"content-type": "text/x"}))
    assert site.run(site.stores[1].get(name, "a")) == written
    assert site.read(name, "a") == DATA
    assert site.read(name, "a", PART_BYTES - 1, PART_BYTES + 1) == DATA[PART_BYTES - 1 :][:2]
    site.put(name, "a")
    assert site.read(name, "a") == b""
    site.run(site.store.set_tags(name, "a", {"k": "v"}))
    assert site.run(site.store.get(name, "a")).metadata.tags == {"k": "v"}
    with refused("NoSuchKey"):
        site.read(name, "b")


def test_a_write_whose_condition_fails_changes_nothing(site):
    name, absent = site.bucket("conditions"), Condition(is_absent=True)
    with refused("NoSuchKey"):
        site.put(name, "a", b"0", condition=Condition(("*",)))
    first = site.put(name, "a", b"1", condition=absent)
    with refused("PreconditionFailed"):
        site.put(name, "a", b"2", condition=absent)
    site.put(name, "a", b"3", condition=Condition((first.etag,)))
    keys = [("a", "", Condition((first.etag,))), ("b", "", Condition())]
    stale, missing = site.run(site.store.delete_many(name, keys))
    assert (stale.reason, missing) == ("PreconditionFailed", False)
    assert site.read(name, "a") == b"3"


def test_bytes_cannot_be_named_after_their_lease(site):
    name, content = site.bucket("lease"), site.run(site.store.write(b"late"))
    with refused("RequestTimeout"):
        site.run(site.store.put(name, "a", Content(content.extents, 0), ""))


def test_an_upload_joins_parts_of_any_size_and_copied_ranges(site):
    name, store = site.bucket("parts"), site.store
    site.put(name, "source", DATA)
    upload = site.run(store.create_upload(name, "joined", Metadata(tags={"a": "b"})))
    stale = site.put_part(name, upload, 1, b"replaced")
    for number, data in ((1, b"first"), (2, b"left out"), (10_000, b"last")):
        site.put_part(name, upload, number, data)
    _, copied = site.run(store.share(name, "source", lambda found: range(7, found.size - 9)))
    site.run(store.put_part(name, "joined", upload.id, 3, copied, "copy"))
    _, parts, has_more = site.run(store.list_parts(name, "joined", upload.id, after=1, limit=2))
    assert ([part.number for part in parts], has_more) == ([2, 3], True)
    _, (first, _, *rest), _ = site.run(store.list_parts(name, "joined", upload.id))
    with refused("InvalidPart"):
        site.run(store.complete_upload(name, "joined", upload.id, [stale], "tag"))
    done = site.run(store.complete_upload(name, "joined", upload.id, [first, *rest], "tag"))
    whole = b"first" + DATA[7:-9] + b"last"
    assert (done.size, done.metadata.tags) == (len(whole), {"a": "b"})
    assert site.read(name, "joined") == whole
    assert site.read(name, "joined", 3, len(whole) - 1) == whole[3:-1]
    with refused("NoSuchUpload"):
        site.put_part(name, upload, 4, b"late")
    assert site.run(store.list_uploads(name)).entries == []


def test_an_object_of_many_extents_is_decoded_once_while_it_stays_the_same(site):
    name, store = site.bucket("ranges"), site.store
    content = site.run(store.write(b"ab"))
    many = Content(content.extents * 1_000, content.not_after_ms)
    site.run(store.put(name, "a", many, "tag"))
    first = site.run(store.get(name, "a"))
    assert first.extents == many.extents
    assert site.run(store.get(name, "a")) is first
    site.run(site.stores[1].set_tags(name, "a", {"new": "yes"}))
    assert site.run(store.get(name, "a")).metadata.tags == {"new": "yes"}
    assert site.read(name, "a", 1_001, 1_004) == b"bab"
    site.run(site.stores[1].delete(name, "a"))
    with refused("NoSuchKey"):
        site.run(store.get(name, "a"))


def test_an_abandoned_upload_is_aborted(site, monkeypatch):
    monkeypatch.setattr(evaluator, "OBJECT_UPLOAD_IDLE_MS", 3_000)
    name = site.bucket("abandoned")
    idle, busy = (site.run(site.store.create_upload(name, "a", Metadata())) for _ in range(2))
    page = site.run(site.store.list_uploads(name, after="a", after_id=idle.id))
    assert page.entries == [busy]
    site.wait(2_000)
    site.put_part(name, busy, 1, b"x")
    site.wait(2_000)
    assert [each.id for each in site.run(site.store.list_uploads(name)).entries] == [busy.id]


def test_rules_expire_the_objects_and_uploads_that_they_match(site, monkeypatch):
    monkeypatch.setattr(evaluator, "OBJECT_EXPIRY_PERIOD_MS", 1_000)
    monkeypatch.setattr(evaluator, "OBJECT_ROWS_SCANNED_MAX", 2)
    name = site.bucket("expiry")
    for key in ("logs/1", "logs/2", "logs/3", "kept"):
        site.put(name, key)
    site.put(name, "tagged", metadata=Metadata(tags={"old": "yes"}))
    for key in ("logs/4", "open"):
        site.run(site.store.create_upload(name, key, Metadata()))
    rules = [
        Rule(prefix="logs/", expire_after_ms=3_000, abort_after_ms=3_000),
        Rule(tags={"old": "yes"}, expire_at_ms=0),
    ]
    site.run(site.store.configure(name, "lifecycle", b"text", rules=rules))
    site.wait(500)
    assert site.keys(name) == ["kept", "logs/1", "logs/2", "logs/3"]
    site.wait(4_500)
    assert site.keys(name) == ["kept"]
    assert [each.key for each in site.run(site.store.list_uploads(name)).entries] == ["open"]
    site.run(site.store.configure(name, "lifecycle", None, rules=[]))
    site.put(name, "logs/5")
    site.wait(5_000)
    assert site.keys(name) == ["kept", "logs/5"]


def test_rules_read_only_the_objects_under_their_prefixes_and_each_once(site, monkeypatch):
    read = []
    monkeypatch.setattr(
        evaluator.Shard, "_expire_version", lambda _, it, __: bool(read.append(it.key))
    )
    name = site.bucket("prefixes")
    for key in ("a", "log", "logs", "logs1", "lot", "tmp", "z"):
        site.put(name, key)
    rules = [Rule(prefix=each, expire_at_ms=0) for each in ("tmp", "logs", "log", "log")]
    site.run(
        site.store.configure(name, "lifecycle", b"", rules=[*rules, Rule(abort_after_ms=1)])
    )
    site.wait(2_000)
    assert read == ["log", "logs", "logs1", "tmp"]


def test_days_of_a_rule_end_at_midnight():
    stored = Object("a", 5, "", DAY_MS + 1, "", Metadata(), ())
    assert Rule(expire_after_ms=DAY_MS).expiry_ms(stored) == 3 * DAY_MS
    assert Rule(size_above=5, expire_after_ms=DAY_MS).expiry_ms(stored) is None
    assert Rule(size_below=5, expire_after_ms=DAY_MS).expiry_ms(stored) is None


def test_only_a_committed_change_leaves_an_event(site, monkeypatch):
    async def keep(*_):
        pass

    monkeypatch.setattr("anel.doors.aws.s3_upkeep.deliver", keep)
    name = site.bucket("events")
    wanted = Notification(
        "id",
        "arn:aws:sqs:us-east-1:0:absent",
        ("ObjectCreated:*", "ObjectRemoved:Delete"),
        suffix=".jpg",
    )
    site.run(site.store.configure(name, "notification", b"text", notifications=[wanted]))
    site.put(name, "a.jpg")
    site.put(name, "b.txt")
    with refused("PreconditionFailed"):
        site.put(name, "a.jpg", condition=Condition(is_absent=True))
    assert [site.run(site.store.delete(name, "a.jpg")) for _ in range(2)] == [True, False]
    found = []

    def note(key, raw):
        if b"events/" in key and key.endswith(b"/a.jpg\0\0"):
            found.append(object_in(raw, Event, 0).name)

    site.run(site.store.parts.scan("objects", note))
    assert found == ["ObjectCreated:Put", "ObjectRemoved:Delete"]
