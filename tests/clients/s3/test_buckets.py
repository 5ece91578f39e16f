"""Under test: S3's buckets, their listings and their settings."""

from datetime import UTC, datetime

import pytest

from tests.clients.s3.kit.raw import send
from tests.kit import aws
from tests.process.kit.waiting import wait_until

KEYS = ["a", "a+b/c", "a/", "a/1", "a/2/x", "a/2/y", "a0", "b/1", "b/2", "é/1"]


def test_a_bucket_is_created_listed_and_deleted_once_empty(s3):
    place = {"LocationConstraint": "eu-west-1"}
    s3.create_bucket(Bucket="life.1", CreateBucketConfiguration=place)
    with aws.refused(code="BucketAlreadyOwnedByYou"):
        s3.create_bucket(Bucket="life.1", CreateBucketConfiguration=place)
    for _ in range(2):  # As in us-east-1.
        s3.create_bucket(Bucket="life.2")
    assert s3.get_bucket_location(Bucket="life.1")["LocationConstraint"] == "eu-west-1"
    assert s3.get_bucket_location(Bucket="life.2")["LocationConstraint"] is None
    pages = s3.get_paginator("list_buckets").paginate(Prefix="life.", MaxBuckets=1)
    assert [[each["Name"] for each in p["Buckets"]] for p in pages] == [["life.1"], ["life.2"]]
    s3.put_object(Bucket="life.1", Key="k")
    with aws.refused(code="BucketNotEmpty"):
        s3.delete_bucket(Bucket="life.1")
    [version] = s3.list_object_versions(Bucket="life.1")["Versions"]
    s3.delete_object(Bucket="life.1", Key="k", VersionId=version["VersionId"])
    s3.delete_bucket(Bucket="life.1")
    with aws.refused(code="NoSuchBucket"):
        s3.put_object(Bucket="life.1", Key="k", Body=bytes(100_000))
    for name in ("ab", "Upper", "a..b", "10.0.0.1", "under_score", "x" * 64):
        with aws.refused(code="InvalidBucketName"):
            s3.create_bucket(Bucket=name)


@pytest.mark.parametrize(
    "operation", ["list_objects", "list_objects_v2", "list_object_versions"]
)
def test_pages_of_any_size_show_each_key_or_prefix_once(s3, bucket, operation):
    for key in KEYS:
        s3.put_object(Bucket=bucket, Key=key)
    for selection, expected in (
        ({}, KEYS),
        ({"Delimiter": "/"}, ["a", "a+b/", "a/", "a0", "b/", "é/"]),
        ({"Delimiter": "/", "Prefix": "a/"}, ["a/", "a/1", "a/2/"]),
        ({"Prefix": "a+"}, ["a+b/c"]),
    ):
        for size in (1, 4):
            found = []
            for page in s3.get_paginator(operation).paginate(
                Bucket=bucket, MaxKeys=size, **selection
            ):
                keys = [each["Key"] for each in page.get("Contents", page.get("Versions", []))]
                found += sorted(
                    keys + [each["Prefix"] for each in page.get("CommonPrefixes", [])]
                )
            assert found == expected


def test_a_listing_takes_its_other_parameters(local, s3, bucket):
    for key in ("a", "b &\r"):
        s3.put_object(Bucket=bucket, Key=key)
    page = s3.list_objects_v2(Bucket=bucket, StartAfter="a", FetchOwner=True)
    assert [(each["Key"], "Owner" in each) for each in page["Contents"]] == [("b &\r", True)]
    assert s3.list_objects_v2(Bucket=bucket, MaxKeys=0)["IsTruncated"] is False
    assert b"<Key>b &amp;&#xd;</Key>" in send("GET", f"{local.url}/{bucket}/").body
    for query in ("max-keys=-1", "encoding-type=x", "versions&version-id-marker=1"):
        assert send("GET", f"{local.url}/{bucket}?{query}").code == "InvalidArgument"


def test_a_damaged_continuation_token_is_refused(s3, bucket):
    for key in "ab":
        s3.put_object(Bucket=bucket, Key=key)
    token = s3.list_objects_v2(Bucket=bucket, MaxKeys=1)["NextContinuationToken"]
    for damaged in ("x", "!!!!", token[:-1], f"{token}!", f"%{token}"):
        with aws.refused("continuation token", "InvalidArgument"):
            s3.list_objects_v2(Bucket=bucket, ContinuationToken=damaged)
    with aws.refused("continuation token", "InvalidArgument"):
        s3.list_buckets(ContinuationToken="!!!!")


def test_settings_that_anel_lacks_are_not_set_and_cannot_be(s3, bucket):
    for name in ("versioning", "accelerate_configuration", "logging"):
        assert list(getattr(s3, f"get_bucket_{name}")(Bucket=bucket)) == ["ResponseMetadata"]
    assert s3.get_bucket_acl(Bucket=bucket)["Grants"][0]["Grantee"]["Type"] == "CanonicalUser"
    assert s3.list_bucket_metrics_configurations(Bucket=bucket)["IsTruncated"] is False
    for get, code in (
        (s3.get_bucket_policy, "NoSuchBucketPolicy"),
        (s3.get_bucket_website, "NoSuchWebsiteConfiguration"),
        (s3.get_bucket_replication, "ReplicationConfigurationNotFoundError"),
        (s3.get_object_lock_configuration, "ObjectLockConfigurationNotFoundError"),
        (s3.get_bucket_encryption, "ServerSideEncryptionConfigurationNotFoundError"),
        (s3.get_bucket_cors, "NoSuchCORSConfiguration"),
        (s3.get_bucket_tagging, "NoSuchTagSet"),
    ):
        with aws.refused(code=code):
            get(Bucket=bucket)
        with aws.refused(code="NoSuchBucket"):
            get(Bucket="absent")
    with aws.refused("PutBucketLogging is not supported by Anel", "NotImplemented"):
        s3.put_bucket_logging(Bucket=bucket, BucketLoggingStatus={})
    with aws.refused("Object lock", "NotImplemented"):
        s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    tags = [{"Key": "team", "Value": "shop"}]
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tags})
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tags


def test_lifecycle_rules_are_kept_announced_and_obeyed(s3, bucket):
    for key in ("old/1", "tmp/1", "stays"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"x", Tagging="kind=log")
    past = {"Date": datetime(2020, 1, 1, tzinfo=UTC)}
    criteria = {"Prefix": "tmp/", "Tags": [{"Key": "kind", "Value": "log"}]}
    rules = [
        {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "old/"}, "Expiration": past},
        {
            "ID": "tmp",
            "Status": "Enabled",
            "Filter": {"And": criteria},
            "Expiration": {"Days": 2},
        },
        {"ID": "off", "Status": "Disabled", "Filter": {}, "Expiration": past},
    ]

    def put(*rules):
        s3.put_bucket_lifecycle_configuration(
            Bucket=bucket, LifecycleConfiguration={"Rules": rules}
        )

    put(*rules)
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == rules
    assert s3.head_object(Bucket=bucket, Key="tmp/1")["Expiration"].endswith(
        '00:00:00 GMT", rule-id="tmp"'
    )
    wait_until(lambda: s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 2)
    assert "Expiration" not in s3.head_object(Bucket=bucket, Key="stays")
    for change, code in (
        ({"Expiration": {"Days": 0}}, "InvalidArgument"),
        ({"Status": "On"}, "MalformedXML"),
        ({"Filter": {"Prefix": "a", "ObjectSizeLessThan": 5}}, "MalformedXML"),
        ({"Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]}, "NotImplemented"),
    ):
        with aws.refused(code=code):
            put(rules[0] | change)
    s3.delete_bucket_lifecycle(Bucket=bucket)
    assert "Expiration" not in s3.head_object(Bucket=bucket, Key="tmp/1")


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"text",
        b"<Other/>",
        b"<Delete>text</Delete>",
        b"<Delete><Object><Key><a/></Key></Object></Delete>",
        b"<Delete><Object><Key>a</Key><Key>b</Key></Object></Delete>",
        b'<?xml version="1.0" encoding="none"?><Delete/>',
        b'<!DOCTYPE d [<!ENTITY e "k">]><Delete><Object><Key>&e;</Key></Object></Delete>',
        b"<Delete>" * 10_000,
        b"<Delete>" + b"<Object><Key>k</Key></Object>" * 1001 + b"</Delete>",
    ],
    ids=len,
)
def test_a_wrong_document_is_refused(local, bucket, body):
    assert send("POST", f"{local.url}/{bucket}?delete", body).code == "MalformedXML"


def test_a_lifecycle_rule_without_an_id_is_given_one(s3, bucket):
    rule = {"Status": "Enabled", "Expiration": {"Days": 9}}
    rules = [rule | {"Filter": {"Prefix": prefix}} for prefix in "ab"]
    s3.put_bucket_lifecycle_configuration(
        Bucket=bucket, LifecycleConfiguration={"Rules": rules}
    )
    first, second = s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
    assert first["ID"] != second["ID"]
    assert s3.put_object(Bucket=bucket, Key="a")["Expiration"].endswith(f'"{first["ID"]}"')


def test_minios_call_to_listen_for_events_is_refused_by_name(s3, bucket):
    url = f"{s3.meta.endpoint_url}/{bucket}?events=s3:ObjectCreated:*&ping=1"
    answer = send("GET", url)
    assert (answer.status, answer.code) == (501, "NotImplemented")


def test_a_rule_without_a_filter_covers_the_bucket_unless_it_may_have_a_misspelt_one(
    local, s3, bucket
):
    def put(inside="", beside=""):
        rule = f"<Rule><Status>Enabled</Status><Expiration><Days>3</Days></Expiration>{inside}</Rule>"
        body = f"<LifecycleConfiguration>{rule}{beside}</LifecycleConfiguration>"
        return send("PUT", f"{local.url}/{bucket}?lifecycle", body.encode())

    assert put(inside="<Filtre><Prefix>tmp/</Prefix></Filtre>").code == "MalformedXML"
    assert put(beside="<Filter><Prefix>tmp/</Prefix></Filter>").code == "MalformedXML"
    assert "Expiration" not in s3.put_object(Bucket=bucket, Key="a")
    assert put().status == 200
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"][0]["Filter"] == {}
    assert "Expiration" in s3.put_object(Bucket=bucket, Key="a")
