"""Fills an S3 server, and reads it back. This shares no code with `anel copy`."""

import gzip
import json
from hashlib import file_digest
from random import Random

from botocore.exceptions import ClientError

RULE = {
    "ID": "old",
    "Status": "Enabled",
    "Filter": {"Prefix": "tmp/"},
    "Expiration": {"Days": 9},
}
STATEMENT = {
    "Effect": "Allow",
    "Principal": {"AWS": ["*"]},
    "Action": ["s3:GetObject"],
    "Resource": ["arn:aws:s3:::plain/public/*"],
}
TAGS = {"TagSet": [{"Key": "team", "Value": "shop"}]}
NOTE = {"Bucket": "plain", "Key": "note"}
PLAN = {"Bucket": "drafts", "Key": "plan"}
_HEADERS = (
    *(
        "CacheControl",
        "ContentDisposition",
        "ContentEncoding",
        "ContentLanguage",
        "ContentType",
    ),
    *("ExpiresString", "Metadata", "StorageClass"),
)


def set_versioning(s3, bucket, status="Enabled"):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def write_history(s3, where, history):
    """Write a version for each letter, and a delete marker for each dash."""
    for letter in history:
        if letter == "-":
            s3.delete_object(**where)
        else:
            s3.put_object(**where, Body=letter, Tagging=f"v={letter}", Metadata={"v": letter})


def rewrite_plan(s3, history):
    for entry in list(entries(s3, "drafts", "plan")):
        s3.delete_object(**PLAN, VersionId=entry["VersionId"])
    write_history(s3, PLAN, history)


def _tag_oldest(s3):
    *_, oldest = entries(s3, "drafts", "plan")
    s3.put_object_tagging(**PLAN, VersionId=oldest["VersionId"], Tagging=TAGS)


# Each is planted at the target, and must be found with the words before it.
PLANTED = [
    ("'note': missing", lambda s3: s3.delete_object(**NOTE)),
    ("its bytes", lambda s3: s3.put_object(**NOTE, Body="lamb")),
    ("its size", lambda s3: s3.put_object(**NOTE, Body="lamps")),
    ("its content-type", lambda s3: s3.put_object(**NOTE, Body="lamp", ContentType="a/b")),
    ("its x-amz-meta-a", lambda s3: s3.put_object(**NOTE, Body="lamp", Metadata={"a": "b"})),
    ("version 1 of 4 differs in its tags", _tag_oldest),
    ("version 1 of 4 differs in its bytes", lambda s3: rewrite_plan(s3, "ba-c")),
    ("version 2 of 4 differs in its kind", lambda s3: rewrite_plan(s3, "a-bc")),
    ("4 at the source, 3 at the target", lambda s3: rewrite_plan(s3, "b-c")),
    ("4 at the source, 5 at the target", lambda s3: s3.delete_object(**PLAN)),
    ("drafts, versioning", lambda s3: set_versioning(s3, "drafts", "Suspended")),
    ("plain, tags", lambda s3: s3.delete_bucket_tagging(Bucket="plain")),
    ("plain, policy", lambda s3: s3.delete_bucket_policy(Bucket="plain")),
    ("plain, lifecycle", lambda s3: s3.delete_bucket_lifecycle(Bucket="plain")),
    ("bucket paused, versioning", lambda s3: set_versioning(s3, "paused")),
]


def fill(s3):
    """Write three buckets with everything that both MinIO and Anel can hold."""
    for bucket in ("plain", "drafts", "paused"):
        s3.create_bucket(Bucket=bucket)
    s3.put_object(**NOTE, Body="lamp")
    s3.put_object(Bucket="plain", Key="folder/")
    s3.put_object(
        Bucket="plain",
        Key="folder/ü + %20 <Version>&?",
        Body=gzip.compress(b"lamp"),
        CacheControl="no-cache",
        ContentDisposition='attachment; filename="ação.txt"',
        ContentEncoding="gzip",
        ContentLanguage="pt",
        ContentType="text/plain; charset=utf-8",
        Expires="2040-01-01",
        Metadata={"owner": "ana b"},
        StorageClass="REDUCED_REDUNDANCY",
        Tagging="a%20b=c%2Bd&empty=",
    )
    write_history(s3, PLAN, "a")  # This becomes the version `null`.
    for bucket in ("drafts", "paused"):
        set_versioning(s3, bucket)
    write_history(s3, PLAN, "b-c")
    write_history(s3, {"Bucket": "drafts", "Key": "gone"}, "aa-")
    write_history(s3, {"Bucket": "paused", "Key": "key"}, "ab")
    set_versioning(s3, "paused", "Suspended")
    write_history(s3, {"Bucket": "paused", "Key": "key"}, "c")
    s3.put_bucket_tagging(Bucket="plain", Tagging=TAGS)
    policy = {"Version": "2012-10-17", "Statement": [STATEMENT]}
    s3.put_bucket_policy(Bucket="plain", Policy=json.dumps(policy))
    s3.put_bucket_lifecycle_configuration(
        Bucket="plain", LifecycleConfiguration={"Rules": [RULE]}
    )


def block(s3, bucket, *names):
    switches = dict.fromkeys(names, True)
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=switches)


def give_defaults_of_aws(s3, bucket):
    of_acls = "BlockPublicAcls", "IgnorePublicAcls"
    block(s3, bucket, *of_acls, "BlockPublicPolicy", "RestrictPublicBuckets")
    set_ownership(s3, bucket, "BucketOwnerEnforced")


def set_ownership(s3, bucket, ownership):
    owner = {"ObjectOwnership": ownership}
    s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls={"Rules": [owner]})


def fill_many(s3, size_bytes):
    """Write the bucket `many`: a quarter is one multipart upload, and 128 keys have histories."""
    random = Random(1)
    block = random.randbytes(100_003)  # Repeating it is far cheaper than drawing every byte.

    def body(size):
        return (random.randbytes(8) + block) * (size // len(block) + 1)

    s3.create_bucket(Bucket="many")
    set_versioning(s3, "many")
    for n in range(128):
        where = {"Bucket": "many", "Key": f"{n:03}/key"}
        for version in range(3):
            s3.put_object(**where, Body=body(size_bytes // 512), Tagging=f"v={version}")
            if n % 4 == version:
                s3.delete_object(**where)
    where = {"Bucket": "many", "Key": "064/film"}
    where["UploadId"] = s3.create_multipart_upload(**where, Tagging="v=0")["UploadId"]
    parts = []
    for number in range(1, 5):
        sent = s3.upload_part(**where, PartNumber=number, Body=body(size_bytes // 16))
        parts.append({"PartNumber": number, "ETag": sent["ETag"]})
    s3.complete_multipart_upload(**where, MultipartUpload={"Parts": parts})


def entries(s3, bucket, prefix=""):
    """Yield versions and markers. Each has a page of its own, which shows their order."""
    pages = s3.get_paginator("list_object_versions")
    for page in pages.paginate(Bucket=bucket, Prefix=prefix, PaginationConfig={"PageSize": 1}):
        yield from page.get("Versions", []) + page.get("DeleteMarkers", [])


def snapshot(s3):
    """Return each bucket's settings, and each key's history without ids, times and ETags."""
    found = {}
    for bucket in (each["Name"] for each in s3.list_buckets()["Buckets"]):
        found[bucket] = [
            _setting(s3.get_bucket_versioning, bucket, "Status"),
            _setting(s3.get_bucket_tagging, bucket, "TagSet"),
            _setting(s3.get_bucket_cors, bucket, "CORSRules"),
            _setting(s3.get_bucket_lifecycle_configuration, bucket, "Rules"),
            json.loads(_setting(s3.get_bucket_policy, bucket, "Policy") or "{}"),
            _setting(s3.list_multipart_uploads, bucket, "Uploads"),
        ]
        for entry in entries(s3, bucket):
            where = {"Bucket": bucket, "Key": entry["Key"], "VersionId": entry["VersionId"]}
            version = _version(s3, where) if "ETag" in entry else "marker"
            found.setdefault((bucket, entry["Key"]), []).append(version)
    return found


def _version(s3, where):
    got = s3.get_object(**where)
    tags = {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**where)["TagSet"]}
    return file_digest(got["Body"], "sha1").hexdigest(), tags, [got.get(n) for n in _HEADERS]


def _setting(get, bucket, member):
    try:
        return get(Bucket=bucket).get(member)
    except ClientError as error:
        if not error.response["Error"]["Code"].startswith("NoSuch"):
            raise
        return None
