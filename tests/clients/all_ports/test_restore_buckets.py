"""A bucket is restored alone or with all others, even after its parts were swept."""

import json
from contextlib import ExitStack, closing
from functools import partial
from random import Random

import pytest

from anel.cli.failures import CommandFailed
from anel.doors.kit.backups.objects import Wanted
from anel.doors.kit.objects.records import Metadata
from anel.doors.kit.objects.rows import versions_in_use
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.parts.reclaimer import reclaimer_of
from anel.doors.kit.parts.sweeper import Sweeper
from anel.doors.kit.ring import spawn
from anel.files.rows import PART_BYTES, PARTS, cells_of
from anel.runtime.host.door_backend import DoorBackend
from tests.clients.all_ports.test_restore_collisions import Site
from tests.clients.s3.kit.policies import public_read
from tests.clients.s3.kit.raw import send
from tests.kit import aws

LARGE = Random(1).randbytes(PART_BYTES + 1)


def run(site, request):
    def start(node, done):
        store = ObjectStore(DoorBackend(node, node.env, None), node.env.random.randbytes)
        spawn(partial(request, store), done)

    return site.ring.ask(0, start)


async def fill(store):
    await store.create_bucket("photos", documents={"cors": b"rules"})
    await store.create_bucket("other")
    for bucket, key, data in (("other", "source", LARGE), ("other", "own", b"not in photos")):
        await store.put(bucket, key, await store.write(data), "tag")
    _, content = await store.share("other", "source")
    await store.put("photos", "a/copy", content, "tag")
    upload = await store.create_upload("photos", "open", Metadata())
    await store.put_part("photos", "open", upload.id, 1, await store.write(b"part"), "tag")


async def delete_and_sweep(store):
    for bucket in ("photos", "other"):
        for entry in (await store.list_objects(bucket)).entries:
            await store.delete(bucket, entry.key)
        await store.delete_bucket(bucket)
    store.parts.lease_ms = 0
    sweeper = Sweeper(store.parts, partial(versions_in_use, store.parts), 0)
    while await count_parts(store):
        await sweeper.sweep()
        await store.ring.sleep(1)


async def count_parts(store):
    found = []
    await store.parts.scan(PARTS, lambda _, raw: found.append(bool(cells_of(raw, 0))))
    return sum(found)


async def check_photos(name, store):
    bucket = await store.get_bucket(name)
    assert (bucket.name, bucket.documents) == (name, {"cors": b"rules"})
    (upload,) = (await store.list_uploads(name)).entries
    _, parts, _ = await store.list_parts(name, "open", upload.id)
    await store.complete_upload(name, "open", upload.id, parts, "tag")
    entries = (await store.list_objects(name)).entries
    found = [await store.read(await store.get(name, each.key)).read_all() for each in entries]
    assert found == [LARGE, b"part"]
    return [each.name for each in await store.list_buckets()], await count_parts(store)


def test_buckets_come_back_after_their_parts_were_swept(tmp_path):
    with ExitStack() as stack:
        site = Site(stack, "rocksdb")
        run(site, fill)
        folder = site.back_up(tmp_path / "backup")
        for wanted, wrong in (
            (Wanted("bucket", "photos"), "the ring has a bucket photos"),
            (Wanted("bucket", "missing"), "the backup has no bucket"),
            (Wanted("bucket", "photos", "No/Name"), "invalid name"),
        ):
            with pytest.raises(CommandFailed, match=wrong):
                site.restore(folder, only=wanted)
        run(site, delete_and_sweep)
        site.restore(folder, only=Wanted("bucket", "photos", "before"))
        assert run(site, partial(check_photos, "before")) == (["before"], 3)
        site.restore(folder, merge=True)
        assert run(site, partial(check_photos, "photos")) == (["before", "other", "photos"], 4)


def test_a_restored_copy_keeps_its_bytes_when_the_original_is_deleted(tmp_path):
    async def store_object(store):
        await store.create_bucket("photos")
        await store.put("photos", "key", await store.write(LARGE), "tag")

    async def delete_original(store):
        await store.delete("photos", "key")
        await store.put("photos", "later", await store.write(LARGE), "tag")
        await store.delete("photos", "later")
        while not reclaimer_of(store.parts).deleted:
            await store.ring.sleep(10)
        return await store.read(await store.get("copy", "key")).read_all()

    with ExitStack() as stack:
        site = Site(stack, "rocksdb")
        run(site, store_object)
        site.restore(site.back_up(tmp_path / "backup"), only=Wanted("bucket", "photos", "copy"))
        assert run(site, delete_original) == LARGE


def test_a_restore_says_what_it_makes_public_and_a_copy_is_private(tmp_path, capsys):
    def restore(name="site", **options):
        """Return the number of buckets or keys with each remark."""
        capsys.readouterr()
        site.restore(folder, only=Wanted("bucket", "site", name), **options)
        objects = json.loads(capsys.readouterr().out)["objects"]
        return {each["remark"]: each["count"] for each in objects if each["remark"]}

    def public_keys(name):
        image = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors"}  # A stranger's.
        replies = {key: send("GET", f"{url}/{name}/{key}", headers=image) for key in acls}
        return [key for key, reply in replies.items() if reply.status == 200]

    def delete_keys(name):
        s3.delete_objects(Bucket=name, Delete={"Objects": [{"Key": key} for key in acls]})

    acls = {"logo": "public-read", "open": "private", "plan": "private", "video": "public-read"}
    with ExitStack() as stack:
        site = Site(stack, "rocksdb")
        url = site.node.url("aws")
        s3 = stack.enter_context(closing(aws.connect(url, "s3")))
        s3.create_bucket(Bucket="site")
        s3.put_bucket_policy(Bucket="site", Policy=public_read("site", "open*"))
        for key in ("logo", "open", "plan"):
            s3.put_object(Bucket="site", Key=key, ACL=acls[key])
        begun = s3.create_multipart_upload(Bucket="site", Key="video", ACL=acls["video"])
        upload = {"Key": "video", "UploadId": begun["UploadId"]}
        etag = s3.upload_part(Bucket="site", PartNumber=1, **upload)["ETag"]
        folder = site.back_up(tmp_path / "backup")

        assert restore("copy", check=True) == restore("copy") == {"private, unlike site": 1}
        with aws.refused(code="NoSuchBucketPolicy"):
            s3.get_bucket_policy(Bucket="copy")
        parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
        s3.complete_multipart_upload(Bucket="copy", MultipartUpload=parts, **upload)
        s3.put_object(Bucket="copy", Key="new", ACL="public-read")  # It revives no other ACL.
        assert public_keys("copy") == []

        delete_keys("copy")
        s3.put_bucket_policy(Bucket="copy", Policy=public_read("copy", "plan"))
        assert restore("copy", merge=True, check=True) == {"public": 1}
        assert restore("copy", merge=True) == {"public": 1}
        assert public_keys("copy") == ["plan"]

        delete_keys("site")
        s3.delete_bucket(Bucket="site")
        said = {"public: objects named open*; objects with the ACL public-read": 1, "public": 3}
        assert restore(check=True) == restore() == said
        assert public_keys("site") == ["logo", "open"]
    assert restore(check=True) == said  # No ring answers.
