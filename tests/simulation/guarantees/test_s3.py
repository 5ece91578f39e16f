"""S3's guarantees hold for clients of different nodes."""

import asyncio
import json
from hashlib import md5
from itertools import count, pairwise, product
from urllib.parse import unquote_plus

import pytest

from tests.simulation.guarantees.aws import Client, Queue, codes, outcome, pages, succeeded
from tests.simulation.guarantees.ring import meanwhile, race, together, until

pytestmark = pytest.mark.sim

_LEADS_MS = (-200, -12, -8, -5, -3, -1, 0, 1, 3, 5, 8, 12, 200)
_VERSION_MARKERS = {"KeyMarker": "NextKeyMarker", "VersionIdMarker": "NextVersionIdMarker"}
# The order of their UTF-8 bytes is neither that of UTF-16 nor that of their folders.
_PREFIXES = ("", "a/", "a-", "a/b/", "a0/", "a+b/", "z z/", "é/", "\uff5e/", "\U0001f600/")


class Bucket(Client):
    def __init__(self, ring, name="files"):
        super().__init__(ring, "s3", Bucket=name)

    async def create(self, versioning=None):
        await self.CreateBucket()
        if versioning:
            await self.PutBucketVersioning(VersioningConfiguration={"Status": versioning})
        return self

    async def upload(self, key, body):
        """Begin an upload of one part; return its place, and the parameters of its completion."""
        place = {
            "Key": key,
            "UploadId": (await self.CreateMultipartUpload(Key=key))["UploadId"],
        }
        part = await self.UploadPart(**place, PartNumber=1, Body=body)
        parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
        return place, place | {"MultipartUpload": parts}

    async def body(self, key):
        """Return an object's bytes, or None."""
        found = await outcome(self.GetObject(Key=key))
        return None if found == "NoSuchKey" else bytes(found["Body"])

    def notify(self, *queues):
        kinds = ["s3:ObjectCreated:*"], ["s3:ObjectRemoved:*"]
        targets = [
            {"QueueArn": it.arn, "Events": kind} for it, kind in zip(queues, kinds, strict=True)
        ]
        configuration = {"QueueConfigurations": targets}
        return self.PutBucketNotificationConfiguration(NotificationConfiguration=configuration)


async def objects_of_events(queue):
    """Return the distinct objects that a queue's events name, in the order of their sequencers."""
    records = [
        it for body in await queue.drain(2) for it in json.loads(body).get("Records", ())
    ]
    distinct = {json.dumps(each["s3"]["object"]) for each in records}
    return sorted(map(json.loads, distinct), key=lambda each: int(each["sequencer"], 16))


async def test_tags_and_metadata_are_read_as_they_were_last_written(ring):
    bucket = await Bucket(ring).create()

    async def client(number):
        key = f"{number}/key"
        for n in map(str, range(6)):
            await bucket.PutObject(Key=key, Body=b"x", Metadata={"n": n})
            assert (await bucket.HeadObject(Key=key))["Metadata"] == {"n": n}
            tags = [{"Key": "n", "Value": n}]
            await bucket.PutObjectTagging(Key=key, Tagging={"TagSet": tags})
            assert (await bucket.GetObjectTagging(Key=key))["TagSet"] == tags

    await together(4, client)


async def test_a_copy_is_one_version_of_its_source(ring):
    bucket, copied = await Bucket(ring).create(), set()

    async def put():
        body = ring.random.randbytes(ring.random.choice((10, 70_000)))
        digest = md5(body).hexdigest()
        await bucket.PutObject(
            Key="a/source", Body=body, Metadata={"md5": digest}, Tagging=f"md5={digest}"
        )

    async def copy(number):
        key = f"{number}/copy"
        for n in range(8):
            etag = (await bucket.HeadObject(Key="a/source"))["ETag"]
            condition = {"CopySourceIfMatch": etag} if n % 2 else {}
            result = await outcome(
                bucket.CopyObject(Key=key, CopySource="files/a/source", **condition)
            )
            if condition and result == "PreconditionFailed":
                continue
            found = await bucket.GetObject(Key=key)
            (tag,) = (await bucket.GetObjectTagging(Key=key))["TagSet"]
            digest = md5(found["Body"]).hexdigest()
            assert found["Metadata"]["md5"] == tag["Value"] == digest
            assert found["ETag"] == result["CopyObjectResult"]["ETag"] == f'"{digest}"'
            assert not condition or found["ETag"] == etag
            copied.add(digest)

    await put()
    async with meanwhile(2, put, 0.01):
        await together(3, copy)
    assert len(copied) > 3


async def test_one_of_racing_conditional_writes_wins(ring):
    bucket = await Bucket(ring).create()
    await bucket.PutObject(Key="source", Body=b"copied")

    async def after_a_moment(request):
        await asyncio.sleep(ring.random.uniform(0, 0.01))
        return await outcome(request)

    for n, must_be_absent in product(range(6), (True, False)):
        key, condition = f"{n}/{must_be_absent}", {"IfNoneMatch": "*"}
        if not must_be_absent:
            condition = {"IfMatch": (await bucket.PutObject(Key=key, Body=b"old"))["ETag"]}
        _, completion = await bucket.upload(key, b"completed")
        writes = {
            b"completed": bucket.CompleteMultipartUpload(**completion, **condition),
            b"put": bucket.PutObject(Key=key, Body=b"put", **condition),
            b"other": bucket.PutObject(Key=key, Body=b"other", **condition),
            b"copied": bucket.CopyObject(Key=key, CopySource="files/source", **condition),
        }
        if not must_be_absent:
            writes[None] = bucket.DeleteObject(Key=key, **condition)
        results = await asyncio.gather(*map(after_a_moment, writes.values()))
        winners = [body for body, each in zip(writes, results, strict=True) if succeeded(each)]
        assert winners == [await bucket.body(key)]
        assert set(codes(results)) <= {"OK", "PreconditionFailed", "NoSuchKey"}


async def test_pages_list_keys_and_prefixes_once_in_the_order_of_their_bytes(ring):
    bucket = await Bucket(ring).create()
    lasting = [f"{prefix}{n}" for prefix in _PREFIXES for n in (0, 2, 4)]
    await asyncio.gather(*(bucket.PutObject(Key=key, Body=b"x") for key in lasting))

    async def churn():
        key = f"{ring.random.choice(_PREFIXES)}{ring.random.randrange(6)}"
        stays = key in lasting or ring.random.random() < 0.5
        await (bucket.PutObject(Key=key, Body=b"y") if stays else bucket.DeleteObject(Key=key))

    async with meanwhile(3, churn, 0.01):
        for size, delimiter in product((1, 4, 1_000), ("", "/")):
            listed, markers = [], {"ContinuationToken": "NextContinuationToken"}
            async for page in pages(
                bucket.ListObjectsV2, markers, MaxKeys=size, Delimiter=delimiter
            ):
                keys = [each["Key"] for each in page.get("Contents", ())]
                assert keys == sorted(keys, key=str.encode)
                prefixes = [each["Prefix"] for each in page.get("CommonPrefixes", ())]
                listed += sorted(keys + prefixes, key=str.encode)
            assert listed == sorted(set(listed), key=str.encode)
            wanted = {"".join(key.partition("/")[:2]) if delimiter else key for key in lasting}
            assert wanted <= set(listed)


async def test_markers_lead_through_all_versions_while_each_page_is_deleted(ring):
    bucket, keys = await Bucket(ring).create("Enabled"), [f"{prefix}k" for prefix in _PREFIXES]

    async def write(key, *, deletes=False):
        done = await (
            bucket.DeleteObject(Key=key) if deletes else bucket.PutObject(Key=key, Body=b"x")
        )
        return key, done.get("VersionId", "null")

    written = await asyncio.gather(
        *map(write, keys * 2), *(write(key, deletes=True) for key in keys)
    )
    await bucket.PutBucketVersioning(VersioningConfiguration={"Status": "Suspended"})
    written += await asyncio.gather(*map(write, keys[::2]))
    listed = []
    async for page in pages(bucket.ListObjectVersions, _VERSION_MARKERS, MaxKeys=3):
        entries = page.get("Versions", []) + page.get("DeleteMarkers", [])
        listed += [(each["Key"], each["VersionId"]) for each in entries]
        await asyncio.gather(
            *(bucket.DeleteObject(Key=it["Key"], VersionId=it["VersionId"]) for it in entries)
        )
    assert sorted(listed) == sorted(written)
    await bucket.DeleteBucket()


async def test_open_uploads_are_listed_by_key_and_then_by_their_start(ring):
    bucket, keys = (
        await Bucket(ring).create(),
        sorted((f"{it}k" for it in _PREFIXES), key=str.encode),
    )

    async def begin(key):
        return [
            (key, (await bucket.CreateMultipartUpload(Key=key))["UploadId"]) for _ in range(4)
        ]

    begun = [each for uploads in await asyncio.gather(*map(begin, keys)) for each in uploads]
    listed, markers = [], {"KeyMarker": "NextKeyMarker", "UploadIdMarker": "NextUploadIdMarker"}
    async for page in pages(bucket.ListMultipartUploads, markers, MaxUploads=3):
        for each in page.get("Uploads", ()):
            listed.append((each["Key"], each["UploadId"]))
            await bucket.AbortMultipartUpload(Key=each["Key"], UploadId=each["UploadId"])
    assert listed == begun


async def test_an_object_has_exactly_the_parts_that_its_completion_names(ring):
    bucket, outcomes = await Bucket(ring).create(), set()
    for lead_ms in _LEADS_MS:
        key = f"{lead_ms}/key"
        place, completion = await bucket.upload(key, b"named" * 9_000)
        await bucket.UploadPart(**place, PartNumber=2, Body=b"left out")
        completed, replaced = await race(
            lead_ms,
            outcome(bucket.CompleteMultipartUpload(**completion)),
            outcome(bucket.UploadPart(**place, PartNumber=1, Body=b"late")),
        )
        outcomes.add((*codes([completed]), *codes([replaced])))
        assert await bucket.body(key) == (b"named" * 9_000 if succeeded(completed) else None)
    assert outcomes == {("OK", "NoSuchUpload"), ("InvalidPart", "OK")}


async def test_an_upload_is_completed_or_aborted_and_never_both(ring):
    bucket, outcomes = await Bucket(ring).create(), set()
    for lead_ms in _LEADS_MS:
        place, completion = await bucket.upload(f"{lead_ms}/key", b"x")
        completing, aborting = (
            bucket.CompleteMultipartUpload(**completion),
            bucket.AbortMultipartUpload(**place),
        )
        results = await race(lead_ms, outcome(completing), outcome(aborting))
        outcomes.add((*map(succeeded, results), await bucket.body(place["Key"])))
    assert outcomes == {(True, False, b"x"), (False, True, None)}


async def test_a_bucket_is_not_deleted_over_an_acknowledged_object(ring):
    outcomes = set()
    for n, lead_ms in enumerate((*_LEADS_MS, 20, 30, 50, 2_000)):
        bucket = await Bucket(ring, f"files{n}").create()
        putting = bucket.PutObject(Key=f"{n}/key", Body=b"x")
        deleted, put = await race(lead_ms, outcome(bucket.DeleteBucket()), outcome(putting))
        outcomes.add((*codes([deleted]), *codes([put])))
        assert succeeded(deleted) or await bucket.body(f"{n}/key") == b"x"
    assert outcomes == {("OK", "NoSuchBucket"), ("BucketNotEmpty", "OK")}


@pytest.mark.parametrize("versioning", [None, "Enabled"])
async def test_sequencers_give_the_order_of_a_keys_writes(ring, versioning):
    bucket, queue = await Bucket(ring).create(versioning), await Queue.create(ring, "events")
    await bucket.notify(queue, queue)
    numbers, spans, replaced = count(), {}, {}

    async def write():
        body, kind, began_ms = b"%d" % next(numbers), ring.random.randrange(4), ring.now()
        if kind == 0:
            await bucket.DeleteObject(Key="a key")
            return
        if kind == 1:
            done = await bucket.CompleteMultipartUpload(
                **(await bucket.upload("a key", body))[1]
            )
        elif kind == 2 and succeeded(old := await outcome(bucket.HeadObject(Key="a key"))):
            done = await outcome(bucket.PutObject(Key="a key", Body=body, IfMatch=old["ETag"]))
            if not succeeded(done):
                return
            replaced[done["ETag"].strip('"')] = old["ETag"].strip('"')
        else:
            done = await bucket.PutObject(Key="a key", Body=body)
        spans[done["ETag"].strip('"')] = began_ms, ring.now()

    async with meanwhile(4, write, 0.02):
        await asyncio.sleep(0.8)
    events = await objects_of_events(queue)
    assert {unquote_plus(each["key"]) for each in events} == {"a key"}
    assert len({each["sequencer"] for each in events}) == len(events)
    etags = [each.get("eTag") for each in events]
    created = [etag for etag in etags if etag in spans]
    assert sorted(created) == sorted(spans)
    for place, etag in enumerate(created):
        assert all(spans[later][1] > spans[etag][0] for later in created[place:])
    assert all(replaced.get(later, earlier) == earlier for earlier, later in pairwise(etags))
    last = await outcome(bucket.HeadObject(Key="a key"))
    assert last["ETag"].strip('"') == etags[-1] if succeeded(last) else etags[-1] not in spans


async def test_a_configuration_of_events_is_set_whole_or_not_at_all(ring):
    bucket = await Bucket(ring).create()
    queues = await together(3, lambda n: Queue.create(ring, f"events{n}"))

    async def configured():
        found = (await bucket.GetBucketNotificationConfiguration())["QueueConfigurations"]
        created, removed = (each["QueueArn"] for each in found)
        assert created == removed
        return created

    async def configure(n):
        await bucket.notify(queues[n], queues[n])
        half_wrong = bucket.notify(queues[n], Queue(ring, "absent"))
        assert await outcome(half_wrong) == "InvalidArgument"

    await configure(0)
    async with meanwhile(2, configured):
        for _ in range(3):
            await together(3, configure)
    await together(5, lambda n: bucket.PutObject(Key=f"{n}/key", Body=b"x"))
    await together(5, lambda n: bucket.DeleteObject(Key=f"{n}/key"))
    arn = await configured()
    for queue in queues:
        assert len(await objects_of_events(queue)) == (10 if queue.arn == arn else 0)


async def test_nothing_expires_by_a_lifecycle_rule_that_was_deleted(ring):
    kept, emptied = [await Bucket(ring, name).create() for name in ("kept", "emptied")]
    rule = {"Status": "Enabled", "Filter": {"Prefix": ""}}

    async def expire(bucket, **when):
        await bucket.PutBucketLifecycleConfiguration(
            LifecycleConfiguration={"Rules": [rule | {"Expiration": when}]}
        )

    async def put(bucket, name):
        await together(10, lambda n: bucket.PutObject(Key=f"{n}/{name}", Body=b"x"))

    async def is_emptied():
        return not (await emptied.ListObjectsV2())["KeyCount"]

    # The deletion meets the first pass of a rule by which everything has expired.
    for n in range(6):
        await expire(kept, Date="2020-01-01T00:00:00Z")
        await asyncio.sleep(0.2 * n)
        await kept.DeleteBucketLifecycle()
        await put(kept, "new")
        await asyncio.sleep(1.5)
        assert (await kept.ListObjectsV2())["KeyCount"] == 10
    for bucket in (kept, emptied):
        await expire(bucket, Days=1)
        await put(bucket, "old")
    await kept.DeleteBucketLifecycle()
    await ring.stay_down(3 * 86_400)
    await until(is_emptied)
    await asyncio.sleep(2)
    assert (await kept.ListObjectsV2())["KeyCount"] == 20
