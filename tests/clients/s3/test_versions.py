"""Under test: a bucket's versioning, through boto3. Source: Amazon S3 User Guide and API Reference."""

import re

import pytest
from botocore.exceptions import ClientError

from tests.clients.s3.kit.raw import send
from tests.clients.s3.kit.versioning import set_versioning
from tests.kit import aws


@pytest.fixture
def place(s3, bucket):
    set_versioning(s3, bucket)
    return {"Bucket": bucket, "Key": "key"}


def put(s3, place, body, **more):
    return place | {"VersionId": s3.put_object(**place, Body=body, **more)["VersionId"]}


def read(s3, place):
    return s3.get_object(**place)["Body"].read()


def ids(s3, bucket):
    listing = s3.list_object_versions(Bucket=bucket)
    return [
        [it["VersionId"] for it in listing.get(of, ())] for of in ("Versions", "DeleteMarkers")
    ]


def test_objects_from_before_and_from_a_suspension_are_the_version_null(s3, bucket):
    place = {"Bucket": bucket, "Key": "key"}
    assert "VersionId" not in s3.put_object(**place, Body=b"before")
    set_versioning(s3, bucket)
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    assert s3.head_object(**place)["VersionId"] == "null"
    second = put(s3, place, b"second")
    assert read(s3, place | {"VersionId": "null"}) == b"before"
    set_versioning(s3, bucket, "Suspended")
    upload = place | {"UploadId": s3.create_multipart_upload(**place)["UploadId"]}
    parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1)["ETag"]}]
    for answer in (
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}),
        s3.copy_object(**place, CopySource=second),
        s3.put_object(**place, Body=b"third"),
    ):
        assert "VersionId" not in answer
    assert read(s3, place | {"VersionId": "null"}) == b"third"
    assert ids(s3, bucket) == [["null", second["VersionId"]], []]
    assert (
        s3.delete_object(**place).items() >= {"DeleteMarker": True, "VersionId": "null"}.items()
    )
    assert ids(s3, bucket) == [[second["VersionId"]], ["null"]]
    s3.delete_object(**place, VersionId="null")
    assert read(s3, place) == b"second"


def test_a_marker_hides_its_key_until_it_is_deleted(s3, bucket, place):
    version = put(s3, place, b"one")
    marker = place | {"VersionId": s3.delete_object(**place)["VersionId"]}
    assert "Contents" not in s3.list_objects_v2(Bucket=bucket)
    for asked, code in ((place, "NoSuchKey"), (marker, "MethodNotAllowed")):
        with pytest.raises(ClientError, match=code) as caught:
            s3.get_object(**asked)
        headers = caught.value.response["ResponseMetadata"]["HTTPHeaders"]
        assert headers["x-amz-delete-marker"] == "true"
        assert headers["x-amz-version-id"] == marker["VersionId"]
        assert ("last-modified" in headers) == (asked is marker)
    for source, code in ((place, "NoSuchKey"), (marker, "InvalidRequest")):
        with aws.refused(code=code):
            s3.copy_object(Bucket=bucket, Key="copy", CopySource=source)
    assert s3.delete_object(**marker)["DeleteMarker"] is True
    assert read(s3, place) == b"one"
    for _ in range(2):
        assert s3.delete_object(**version)["VersionId"] == version["VersionId"]
    with aws.refused(code="NoSuchVersion"):
        s3.get_object(**version)
    marker["VersionId"] = s3.delete_object(**place)["VersionId"]  # Even of a missing key.
    with aws.refused(code="BucketNotEmpty"):
        s3.delete_bucket(Bucket=bucket)
    s3.delete_object(**marker)
    s3.delete_bucket(Bucket=bucket)


def test_a_marker_has_no_tags_and_takes_no_acl(s3, place):
    for code in ("NoSuchKey", "MethodNotAllowed"):
        for call, more in (
            (s3.get_object_tagging, {}),
            (s3.put_object_tagging, {"Tagging": {"TagSet": []}}),
            (s3.delete_object_tagging, {}),
            (s3.put_object_acl, {"ACL": "private"}),
            (s3.put_object_acl, {"ACL": "public-read"}),
        ):
            with aws.refused(code=code):
                call(**place, **more)
        s3.delete_object(**place)


def test_an_id_of_another_store_fails_only_its_own_deletion(s3, bucket, place):
    named = ("7d1c52f0-3b9e-4a41-9c55-0e2f6b8a1d34", put(s3, place, b"1")["VersionId"])
    entries = [{"Key": "key", "VersionId": each} for each in named]
    answer = s3.delete_objects(Bucket=bucket, Delete={"Objects": entries})
    assert [(it["VersionId"], it["Code"]) for it in answer["Errors"]] == [
        (named[0], "NoSuchVersion")
    ]
    assert (answer["Deleted"], ids(s3, bucket)) == (entries[1:], [[], []])


def test_every_call_takes_and_returns_the_id(s3, bucket, place):
    old, new = put(s3, place, b"old", Tagging="a=1"), put(s3, place, b"newer")
    tags = [{"Key": "b", "Value": "2"}]
    for call, more in (
        (s3.head_object, {}),
        (s3.get_object_attributes, {"ObjectAttributes": ["ObjectSize"]}),
        (s3.delete_object_tagging, {}),
        (s3.put_object_tagging, {"Tagging": {"TagSet": tags}}),
        (s3.get_object_tagging, {}),
    ):
        for asked, meant in ((place, new), (old, old)):
            assert call(**asked, **more)["VersionId"] == meant["VersionId"]
    s3.delete_object_tagging(**place)
    s3.put_object_acl(**old, ACL="public-read")
    assert [s3.get_object_tagging(**each)["TagSet"] for each in (old, place)] == [tags, []]
    assert [len(s3.get_object_acl(**each)["Grants"]) for each in (old, place)] == [2, 1]

    copy = s3.copy_object(**place, CopySource=old)
    assert (copy["CopySourceVersionId"], read(s3, place)) == (old["VersionId"], b"old")
    upload = place | {"UploadId": s3.create_multipart_upload(**place)["UploadId"]}
    part = s3.upload_part_copy(**upload, PartNumber=1, CopySource=new)
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]}
    done, again = (s3.complete_multipart_upload(**upload, MultipartUpload=parts) for _ in "12")
    assert (part["CopySourceVersionId"], read(s3, place)) == (new["VersionId"], b"newer")
    assert ids(s3, bucket)[0] == [each["VersionId"] for each in (done, copy, new, old)]
    assert again["VersionId"] == done["VersionId"]


def test_conditions_are_about_the_current_version(s3, place):
    old, new = (s3.put_object(**place, Body=body)["ETag"] for body in (b"1", b"2"))
    for condition in ({"IfMatch": old}, {"IfNoneMatch": "*"}):
        with aws.refused(code="PreconditionFailed"):
            s3.put_object(**place, **condition)
    s3.delete_object(**place, IfMatch=new)
    with aws.refused(code="NoSuchKey"):
        s3.put_object(**place, IfMatch=new)
    with aws.refused(code="PreconditionFailed"):
        s3.delete_object(**place, IfMatch="*")
    s3.put_object(**place, IfNoneMatch="*")


def test_a_bucket_is_emptied_page_by_page(local, s3, bucket, place):
    put(s3, place, b"1")
    set_versioning(s3, bucket, "Suspended")
    s3.put_object(**place, Body=b"2")
    set_versioning(s3, bucket)
    (marker,) = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "key"}]})[
        "Deleted"
    ]
    assert ids(s3, bucket)[1] == [marker["DeleteMarkerVersionId"]]
    put(s3, place, b"3")
    text = send("GET", f"{local.url}/{bucket}?versions").body.decode()
    found = re.findall("<(Version|DeleteMarker)>.*?<IsLatest>(true|false)", text)
    assert found == [
        ("Version", "true"),
        ("DeleteMarker", "false"),
        *[("Version", "false")] * 2,
    ]
    after_null = s3.list_object_versions(Bucket=bucket, KeyMarker="key", VersionIdMarker="null")
    assert len(after_null["Versions"]) == 1
    deleted = []
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket, MaxKeys=1):
        (each,) = page.get("Versions") or page["DeleteMarkers"]
        named = [{"Key": "key", "VersionId": each["VersionId"]}]
        deleted += s3.delete_objects(Bucket=bucket, Delete={"Objects": named})["Deleted"]
    assert ["DeleteMarker" in each for each in deleted] == [False, True, False, False]
    s3.delete_bucket(Bucket=bucket)


def test_what_cannot_be_done_is_refused(local, s3, bucket, place):
    def rule(**members):
        rules = [{"Status": "Enabled", "Filter": {}} | members]
        s3.put_bucket_lifecycle_configuration(
            Bucket=bucket, LifecycleConfiguration={"Rules": rules}
        )

    version_id = put(s3, place, b"")["VersionId"]
    for method, path, code in (
        ("PUT", f"/key?versionId={version_id}", "InvalidArgument"),
        ("DELETE", "/key?versionId=1", "InvalidArgument"),
        ("GET", f"?versions&version-id-marker={version_id}", "InvalidArgument"),
        ("DELETE", "?versioning", "MethodNotAllowed"),
    ):
        assert send(method, f"{local.url}/{bucket}{path}").code == code
    with aws.refused(code="MalformedXML"):
        set_versioning(s3, bucket, "Disabled")
    with aws.refused("MFA delete", "NotImplemented"):
        with_mfa = {"Status": "Enabled", "MFADelete": "Enabled"}
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration=with_mfa)
    for days, kept in ((0, 1), (1, 0), (1, 101)):
        with aws.refused(code="InvalidArgument"):
            rule(
                NoncurrentVersionExpiration={
                    "NoncurrentDays": days,
                    "NewerNoncurrentVersions": kept,
                }
            )
    with aws.refused("with tags", "InvalidRequest"):
        tag = {"Tag": {"Key": "a", "Value": "b"}}
        rule(Filter=tag, Expiration={"ExpiredObjectDeleteMarker": True})
    rule(Expiration={"Days": 1})
    assert "Expiration" in s3.put_object(**place)
    assert "Expiration" not in s3.head_object(**place, VersionId=version_id)
