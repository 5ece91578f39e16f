"""A bucket's events, and what else `anel_aws` offers for S3, through boto3."""

import json
from contextlib import closing
from urllib.parse import unquote_plus

import boto3
import pytest

from tests.clients.s3.kit.raw import post_form
from tests.clients.s3.kit.versioning import set_versioning
from tests.kit import aws
from tests.kit.queues import Queue

BUCKET = {"Bucket": "photos"}
FUNCTION = "arn:aws:lambda:us-east-1:000000000000:function:"
CREATED = ["s3:ObjectCreated:*"]


@pytest.fixture
def s3(anel_aws):
    with closing(aws.connect(anel_aws.url, "s3")) as client:
        client.create_bucket(**BUCKET)
        yield client


@pytest.fixture
def queue(anel_aws):
    with closing(aws.connect(anel_aws.url, "sqs")) as sqs:
        yield Queue(sqs)


def configure(s3, *queues, more=None, **options):
    configuration = {"QueueConfigurations": list(queues), **(more or {})}
    s3.put_bucket_notification_configuration(
        **BUCKET, NotificationConfiguration=configuration, **options
    )


def rule(queue, events=CREATED, **filters):
    rules = [{"Name": name, "Value": value} for name, value in filters.items()]
    key_filter = {"Filter": {"Key": {"FilterRules": rules}}} if rules else {}
    return {"QueueArn": queue.arn, "Events": events, **key_filter}


def records(anel_aws, queue):
    """Return the records that have arrived, without test events."""
    anel_aws.settle()
    bodies = [body for some in iter(queue.bodies, []) for body in some]
    return [record for body in bodies for record in json.loads(body).get("Records", ())]


def changes(anel_aws, queue):
    return sorted((r["eventName"], r["s3"]["object"]["key"]) for r in records(anel_aws, queue))


def test_a_queue_gets_the_test_event_and_then_events_in_s3s_form(anel_aws, s3, queue):
    """localstack#2741 and minio#11665: keys were not URL-encoded, or their slashes were too."""
    configure(s3, rule(queue, [*CREATED, "s3:ObjectRemoved:*"]) | {"Id": "all"})
    (test,) = map(json.loads, queue.bodies())
    assert (test["Event"], test["Bucket"], test["Service"]) == (
        "s3:TestEvent",
        "photos",
        "Amazon S3",
    )

    put = s3.put_object(**BUCKET, Key="2026/red flower+é=1.jpg", Body=b"petals")
    (created,) = records(anel_aws, queue)
    subject = created["s3"]["object"]
    assert subject["key"] == "2026/red+flower%2B%C3%A9%3D1.jpg"
    assert (subject["size"], subject["eTag"]) == (6, put["ETag"].strip('"'))
    assert (created["eventSource"], created["eventName"]) == ("aws:s3", "ObjectCreated:Put")
    assert created["s3"]["bucket"]["arn"] == "arn:aws:s3:::photos"
    assert (created["s3"]["configurationId"], created["awsRegion"]) == ("all", "us-east-1")
    assert created["requestParameters"] == {"sourceIPAddress": "127.0.0.1"}
    assert (
        created["responseElements"]["x-amz-request-id"] == put["ResponseMetadata"]["RequestId"]
    )

    s3.delete_object(**BUCKET, Key=unquote_plus(subject["key"]))
    (removed,) = (each["s3"]["object"] for each in records(anel_aws, queue))
    assert removed.keys() == {"key", "sequencer"}
    assert removed["sequencer"] > subject["sequencer"]


def test_each_kind_of_change_has_its_event_and_a_failed_write_has_none(anel_aws, s3, queue):
    """localstack#4763: an upload by a form had no event."""
    families = ("ObjectCreated", "ObjectRemoved", "ObjectTagging", "LifecycleExpiration")
    configure(s3, rule(queue, [f"s3:{family}:*" for family in families]))
    s3.put_object(**BUCKET, Key="put")
    s3.copy_object(**BUCKET, Key="copy", CopySource="photos/put")
    post_form(s3.generate_presigned_post("photos", "form"), b"x")
    upload = {**BUCKET, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
    for _ in range(2):
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    s3.put_object_tagging(**BUCKET, Key="put", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    s3.delete_object_tagging(**BUCKET, Key="put")
    s3.delete_objects(**BUCKET, Delete={"Objects": [{"Key": "copy"}]})
    with aws.refused(code="PreconditionFailed"):
        s3.put_object(**BUCKET, Key="put", IfNoneMatch="*")
    with aws.refused(code="BadDigest"):
        s3.put_object(**BUCKET, Key="damaged", Body=b"x", ChecksumCRC32="AAAAAA==")
    expiry = {"Status": "Enabled", "Filter": {"Prefix": "form"}, "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(**BUCKET, LifecycleConfiguration={"Rules": [expiry]})
    anel_aws.advance(2 * 86_400)
    assert changes(anel_aws, queue) == [
        ("LifecycleExpiration:Delete", "form"),
        ("ObjectCreated:CompleteMultipartUpload", "parts"),
        ("ObjectCreated:Copy", "copy"),
        ("ObjectCreated:Post", "form"),
        ("ObjectCreated:Put", "put"),
        ("ObjectRemoved:Delete", "copy"),
        ("ObjectTagging:Delete", "put"),
        ("ObjectTagging:Put", "put"),
    ]


def test_filters_choose_between_a_queue_a_topic_and_a_function(anel_aws, s3, queue):
    function, subscribed = anel_aws.function(lambda *_: None, name="resize"), Queue(queue.sqs)
    with closing(aws.connect(anel_aws.url, "sns")) as sns:
        topic = sns.create_topic(Name="news")["TopicArn"]
        sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=subscribed.arn)

    def other(member, arn, **filters):
        given = rule(queue, **filters) | {member: arn, "Id": member}
        del given["QueueArn"]
        return [given]

    more = {
        "TopicConfigurations": other("TopicArn", topic, Suffix=".txt"),
        "LambdaFunctionConfigurations": other(
            "LambdaFunctionArn", f"{FUNCTION}resize", Suffix=".png"
        ),
    }
    configure(s3, rule(queue, prefix="my+album/", suffix=".jpg"), more=more)
    stored = s3.get_bucket_notification_configuration(**BUCKET)
    assert stored.items() >= more.items()
    assert stored["QueueConfigurations"][0]["Id"]
    for key in ("my album/a.jpg", "other/a.jpg", "a.txt", "a.png"):
        s3.put_object(**BUCKET, Key=key)
    assert changes(anel_aws, queue) == [("ObjectCreated:Put", "my+album/a.jpg")]
    assert [record["s3"]["object"]["key"] for record in function.records] == ["a.png"]
    test, event = map(json.loads, subscribed.bodies())
    assert (json.loads(test["Message"])["Event"], event["Subject"]) == (
        "s3:TestEvent",
        "Amazon S3 Notification",
    )
    assert json.loads(event["Message"])["Records"][0]["s3"]["object"]["key"] == "a.txt"

    s3.put_bucket_notification_configuration(**BUCKET, NotificationConfiguration={})
    s3.put_object(**BUCKET, Key="my album/b.jpg")
    assert records(anel_aws, queue) == []
    assert s3.get_bucket_notification_configuration(**BUCKET).keys() == {"ResponseMetadata"}


def test_a_wrong_configuration_changes_nothing_and_sends_nothing(s3, queue):
    good = rule(queue, prefix="a/")
    for wrong, message in [
        (rule(queue, ["s3:ObjectCreated:Put"], suffix=".jpg"), "ambiguously defined"),
        (rule(queue, ["s3:ObjectEaten:*"]), "is not supported"),
        (rule(queue, middle="x"), "either prefix or suffix"),
        (rule(queue, prefix="b/", Prefix="c/"), "more than one prefix"),
        (rule(queue, prefix="b" * 2_000), "at most 1024 bytes"),
        (rule(queue, prefix="b/") | {"QueueArn": f"{queue.arn}.fifo"}, "standard queue"),
        (rule(queue, prefix="b/") | {"QueueArn": f"{queue.arn}x"}, "does not exist"),
    ]:
        with aws.refused(message, "InvalidArgument"):
            configure(s3, good, wrong)
    absent = [{"LambdaFunctionArn": f"{FUNCTION}absent", "Events": CREATED}]
    with aws.refused("function does not exist", "InvalidArgument"):
        configure(s3, more={"LambdaFunctionConfigurations": absent})
    with aws.refused("EventBridgeConfiguration is not supported", "NotImplemented"):
        configure(s3, good, more={"EventBridgeConfiguration": {}})
    assert s3.get_bucket_notification_configuration(**BUCKET).keys() == {"ResponseMetadata"}
    assert queue.bodies() == []


def test_an_event_for_a_deleted_queue_is_dropped_with_a_warning(anel_aws, s3, queue):
    queue.call("delete_queue")
    configure(s3, rule(queue), SkipDestinationValidation=True)
    s3.put_object(**BUCKET, Key="unheard")
    anel_aws.settle()
    assert f"photos to {queue.arn}" in str(anel_aws.ring.nodes[0].log_lines())
    again = Queue(queue.sqs, queue.name)
    anel_aws.advance(60)
    assert again.bodies() == []


@pytest.mark.parametrize("body", [b"small", bytes(3 << 20)], ids=["small", "streamed"])
def test_faults_have_s3s_form_and_a_retry_repeats_the_event(anel_aws, s3, queue, body):
    configure(s3, rule(queue))
    slow = anel_aws.fail("put_object", where={**BUCKET, "Key": "cat"})
    s3.put_object(**BUCKET, Key="dog", Body=body)
    with aws.refused(code="SlowDown") as caught:
        s3.put_object(**BUCKET, Key="cat", Body=body)
    assert (slow.met, caught.value.response["ResponseMetadata"]["HTTPStatusCode"]) == (1, 503)

    anel_aws.fail("PutObject", after=True)
    anel_aws.fail("GetObject", after=True)
    with closing(
        boto3.Session().client("s3")
    ) as retrying:  # It finds the ring by the environment.
        retrying.put_object(**BUCKET, Key="bird", Body=body)
        assert retrying.get_object(**BUCKET, Key="bird")["Body"].read() == body
    assert [key for _, key in changes(anel_aws, queue)] == ["bird", "bird", "dog"]


def test_events_name_versions_and_markers(anel_aws, s3, queue):
    configure(s3, rule(queue, [*CREATED, "s3:ObjectRemoved:*", "s3:LifecycleExpiration:*"]))
    set_versioning(s3, BUCKET["Bucket"])
    ids = [s3.put_object(**BUCKET, Key="a")["VersionId"] for _ in range(3)]
    marker = s3.delete_object(**BUCKET, Key="a")["VersionId"]
    s3.delete_object(**BUCKET, Key="a", VersionId=ids[0])

    def told():
        found = records(anel_aws, queue)
        return sorted((each["eventName"], each["s3"]["object"]["versionId"]) for each in found)

    assert told() == [
        *(("ObjectCreated:Put", each) for each in ids),
        ("ObjectRemoved:Delete", ids[0]),
        ("ObjectRemoved:DeleteMarkerCreated", marker),
    ]
    expiry = {
        "NoncurrentVersionExpiration": {"NoncurrentDays": 1},
        "Expiration": {"ExpiredObjectDeleteMarker": True},
    }
    rules = [{"Status": "Enabled", "Filter": {}} | expiry]
    s3.put_bucket_lifecycle_configuration(**BUCKET, LifecycleConfiguration={"Rules": rules})
    anel_aws.advance(2 * 86_400)
    expired = [
        version_id for name, version_id in told() if name == "LifecycleExpiration:Delete"
    ]
    assert expired == [*ids[1:], marker]
