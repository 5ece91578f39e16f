"""Under test: `anel copy` from a lone node's buckets to the default ring's."""

import json
from contextlib import closing, contextmanager
from random import Random

import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError, ConnectionClosedError, IncompleteReadError

from anel import testing
from anel.cli.copy import s3_copy, s3_objects
from anel.errors import CommandFailed
from tests.clients.copy.kit import s3_data
from tests.clients.copy.kit.command import copy, findings
from tests.clients.copy.kit.s3_data import NOTE, PLAN, PLANTED, entries, fill, snapshot
from tests.kit import aws


@contextmanager
def emptied(ring):
    with closing(aws.connect(ring.nodes[0].url("aws"), "s3")) as s3:
        empty(s3)
        yield s3


def empty(s3):
    for bucket in (each["Name"] for each in s3.list_buckets()["Buckets"]):
        for entry in list(entries(s3, bucket)):
            s3.delete_object(Bucket=bucket, Key=entry["Key"], VersionId=entry["VersionId"])
        s3.delete_bucket(Bucket=bucket)


def url(s3, bucket=""):
    return f"{s3.meta.endpoint_url}/{bucket}"


@pytest.fixture(scope="module")
def lone():
    with testing.cluster(1) as started:
        yield started


@pytest.fixture
def source(lone):
    with emptied(lone) as s3:
        fill(s3)
        yield s3


@pytest.fixture
def target(ring):
    with emptied(ring) as s3:
        yield s3


@contextmanager
def after_each_write(listener):
    """Call `listener` with the URL and the operation of each write that boto3 has made."""
    original = BaseClient._make_api_call

    def call(client, operation, parameters):
        result = original(client, operation, parameters)
        if not operation.startswith(("Get", "List")):
            listener(url(client), operation)
        return result

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BaseClient, "_make_api_call", call)
        patch.setattr(s3_copy, "_FIRST_PAUSE_S", 0)
        yield


def stop_at(wanted):
    def listener(_, operation):
        if operation == wanted:
            raise InterruptedError

    return after_each_write(listener)


def test_histories_and_settings_arrive_and_rules_come_last(source, target):
    rule = {"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}
    source.put_bucket_cors(Bucket="plain", CORSConfiguration={"CORSRules": [rule]})
    source.put_object_acl(**NOTE, ACL="public-read")
    s3_data.write_history(source, {"Bucket": "drafts", "Key": "markers"}, "--a--")
    writes = []
    with after_each_write(lambda *write: writes.append(write)):
        output = copy(url(source), url(target))
        places, operations = zip(*writes, strict=True)
        copy(url(source), url(target))
    assert len(writes) == len(operations), "the second run wrote"
    assert set(places) == {url(target)}
    assert operations[-2:] == ("PutBucketPolicy", "PutBucketLifecycleConfiguration")
    named = [line.partition(":")[0] for line in findings(output, "applied")[-2:]]
    assert named == ["bucket plain, policy", "bucket plain, lifecycle rules"]
    assert snapshot(source) == snapshot(target)
    assert len(target.get_object_acl(**NOTE)["Grants"]) == 2


def test_each_planted_difference_is_named_and_can_be_replaced(source, target):
    copy(url(source), url(target))
    wanted = snapshot(source)
    for words, plant in PLANTED:
        plant(target)
        assert snapshot(target) != wanted
        (found,) = findings(copy(url(source), url(target), "--compare-only", exits=1))
        assert words in found
        copy(url(source, found.split()[1].rstrip(",")), url(target), "--replace")
    assert snapshot(target) == wanted


def test_the_targets_own_objects_are_neither_replaced_nor_published_nor_expired(source, target):
    for bucket in ("plain", "drafts", "own"):
        target.create_bucket(Bucket=bucket)
    for where in (NOTE, PLAN, {"Bucket": "plain", "Key": "public/own"}):
        target.put_object(**where, Body="x")
    before = {
        name: found for name, found in snapshot(target).items() if isinstance(name, tuple)
    }
    output = copy(url(source), url(target), exits=1)
    assert before.items() <= snapshot(target).items()
    assert "bucket own: only at the target" in output
    assert "'public/own': only at the target" in output
    assert findings(output, "not copied") == [
        f"bucket plain, {name}: it is applied only when all objects agree"
        for name in ("policy", "lifecycle rules")
    ]


def test_a_write_whose_answer_is_lost_is_not_doubled(source, target):
    def lose_answer(place, operation):
        if operation in ("PutObject", "DeleteObject"):
            raise ConnectionClosedError(endpoint_url=place)

    with after_each_write(lose_answer):
        copy(url(source), url(target))
    assert snapshot(source) == snapshot(target)


def test_an_interrupted_history_is_continued_and_versioning_suspended_again(source, target):
    for operation in ("PutBucketTagging", "PutObject", "PutObject", "PutBucketVersioning"):
        with stop_at(operation), pytest.raises(InterruptedError):
            copy(url(source, "paused"), url(target))
    copy(url(source), url(target))
    assert snapshot(source) == snapshot(target)


def test_an_interrupted_upload_in_parts_leaves_nothing_behind(source, target, monkeypatch):
    monkeypatch.setattr(s3_objects, "PUT_BYTES_MAX", 5 << 20)
    empty(source)
    source.create_bucket(Bucket="plain")
    source.put_object(
        **NOTE, Body=Random(1).randbytes(6 << 20), Tagging="a=b", ContentType="a/b"
    )
    with stop_at("UploadPart"), pytest.raises(InterruptedError):
        copy(url(source), url(target))
    copy(url(source), url(target))
    assert snapshot(source) == snapshot(target)


def test_a_bucket_under_another_name_gets_a_policy_for_that_name(source, target):
    copy(url(source, "plain"), url(target, "other"))
    assert ":::other/public/*" in target.get_bucket_policy(Bucket="other")["Policy"]


def test_replacing_names_each_version_that_it_removes(source, target):
    target.create_bucket(Bucket="plain")
    s3_data.set_versioning(target, "plain")
    s3_data.write_history(target, NOTE, "a-b")
    ids = [entry["VersionId"] for entry in entries(target, "plain")]
    output = copy(url(source, "plain"), url(target), "--replace", exits=1)
    removed = findings(output, "removing")
    assert [each in line for each, line in zip(ids, removed, strict=True)] == 3 * [True]


def answering(monkeypatch, answer):
    """Let `answer` give the result of a call, or raise its error, in place of the server."""
    original = BaseClient._make_api_call
    monkeypatch.setattr(
        BaseClient, "_make_api_call", lambda *call: answer(*call) or original(*call)
    )


def denied(operation):
    facts = {"HTTPStatusCode": 403, "HTTPHeaders": {}}
    return ClientError(
        {"Error": {"Code": "AccessDenied"}, "ResponseMetadata": facts}, operation
    )


def give_a_denial(monkeypatch, source, target):
    """Make the source a server that enforces its policy, which has a Deny."""

    def as_aws(client, operation, _):
        denial = s3_data.STATEMENT | {"Effect": "Deny", "Resource": "arn:aws:s3:::plain/*"}
        policy = {"Policy": json.dumps({"Statement": [denial]}), "ResponseMetadata": {}}
        return (url(client), operation) == (url(source), "GetBucketPolicy") and policy

    answering(monkeypatch, as_aws)
    monkeypatch.setattr(s3_objects.Bucket, "is_anel", lambda it: url(it.client) == url(target))


@pytest.mark.parametrize("withheld", ["GetBucketPolicy", "GetObjectAcl", "the bytes"])
def test_replacing_deletes_nothing_before_it_has_read_all_that_it_needs(
    source, target, monkeypatch, withheld
):
    def refuse(client, operation, _):
        if (url(client), operation) == (url(source), withheld):
            raise denied(operation)

    def break_off(*_):
        raise IncompleteReadError(actual_bytes=0, expected_bytes=4)

    source.put_object_acl(**NOTE, ACL="public-read")
    target.create_bucket(Bucket="plain")
    s3_data.set_versioning(target, "plain")
    s3_data.write_history(target, NOTE, "ab")
    before = list(entries(target, "plain", NOTE["Key"]))
    answering(monkeypatch, refuse)
    monkeypatch.setattr(s3_copy, "ATTEMPTS", 1)
    if withheld == "the bytes":
        monkeypatch.setattr(s3_objects.Body, "read", break_off)
    output = copy(url(source, "plain"), url(target), "--replace", exits=1)
    assert list(entries(target, "plain", NOTE["Key"])) == before
    assert not findings(output, "removing")


def test_the_order_of_a_websites_rules_counts(source, target, monkeypatch):
    def website(client, operation, _):
        rules = [
            {"Condition": {"KeyPrefixEquals": prefix}, "Redirect": {"ReplaceKeyWith": key}}
            for prefix, key in (("a/b", "one"), ("a/", "other"))
        ]
        rules = rules if url(client) == url(source) else rules[::-1]
        return operation == "GetBucketWebsite" and {
            "RoutingRules": rules,
            "ResponseMetadata": {},
        }

    answering(monkeypatch, website)
    (found,) = findings(copy(url(source, "plain"), url(target), exits=1))
    assert found.startswith("bucket plain, website")


def test_the_defaults_of_aws_are_noted_at_either_side(source, target, monkeypatch):
    def encrypted(client, operation, _):
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": algorithm}}
        document = {"ServerSideEncryptionConfiguration": {"Rules": [rule]}}
        is_meant = (url(client), operation) == (url(target), "GetBucketEncryption")
        return is_meant and document | {"ResponseMetadata": {}}

    algorithm = "AES256"
    answering(monkeypatch, encrypted)
    target.create_bucket(Bucket="paused")
    s3_data.give_defaults_of_aws(target, "paused")
    assert copy(url(source, "paused"), url(target)).count("as AWS's default") == 3
    back = url(target, "paused"), url(source), "--compare-only"
    assert copy(*back).count("as AWS's default") == 3
    algorithm = "aws:kms"
    assert "encryption" in findings(copy(*back, exits=1))[0]


def test_a_targets_block_stays_and_public_objects_arrive_as_private_ones(source, target):
    source.put_object_acl(**NOTE, ACL="public-read")
    s3_data.block(source, "plain", "BlockPublicPolicy")
    target.create_bucket(Bucket="plain")
    s3_data.give_defaults_of_aws(target, "plain")
    output = copy(url(source, "plain"), url(target), "--replace", exits=1)
    assert "it would lift the target's BlockPublicAcls" in output
    assert f"'{NOTE['Key']}': the object differs in its ACL" in output
    assert "lifecycle rules: it is applied only when all objects agree" in output
    assert target.get_object(**NOTE)["Body"].read() == b"lamp"
    assert len(target.get_object_acl(**NOTE)["Grants"]) == 1
    block = target.get_public_access_block(Bucket="plain")["PublicAccessBlockConfiguration"]
    assert list(block.values()) == 4 * [True]


def test_acls_that_the_sources_ownership_turns_off_are_not_revived(source, target):
    source.put_object_acl(**NOTE, ACL="public-read")
    source.put_bucket_acl(Bucket="paused", ACL="public-read")
    for bucket in ("plain", "paused"):
        target.create_bucket(Bucket=bucket)
        s3_data.set_ownership(source, bucket, "BucketOwnerEnforced")
        s3_data.set_ownership(target, bucket, "ObjectWriter")
        copy(url(source, bucket), url(target), exits=1)
    assert len(target.get_object_acl(**NOTE)["Grants"]) == 1
    assert len(target.get_bucket_acl(Bucket="paused")["Grants"]) == 1


@pytest.mark.parametrize("means", ["policy", "bucket's ACL", "object's ACL", "another grant"])
def test_a_default_of_aws_counts_where_it_keeps_something_private(
    source, target, monkeypatch, means
):
    def shared(_, operation, __):
        grants = [{"Grantee": {"ID": "a partner"}, "Permission": "READ"}]
        return operation == "GetObjectAcl" and {"Grants": grants, "ResponseMetadata": {}}

    if means == "another grant":
        answering(monkeypatch, shared)
    if means != "policy":
        source.delete_bucket_policy(Bucket="plain")
    if means == "bucket's ACL":
        source.put_bucket_acl(Bucket="plain", ACL="public-read")
    if means == "object's ACL":
        source.put_object_acl(**NOTE, ACL="public-read")
    copy(url(source, "plain"), url(target))
    s3_data.give_defaults_of_aws(source, "plain")
    for one, other in ((source, target), (target, source)):
        found = findings(copy(url(one, "plain"), url(other), "--compare-only", exits=1))
        assert found[0].startswith("bucket plain, public access block")


@pytest.mark.parametrize("withheld", ["", "GetBucketPolicy", "GetBucketAcl"])
def test_what_the_source_blocks_stays_out_of_a_bucket_that_may_be_public(
    source, target, monkeypatch, withheld
):
    def refuse(client, operation, _):
        if (url(client), operation) == (url(target), withheld):
            raise denied(operation)

    s3_data.give_defaults_of_aws(source, "plain")
    target.create_bucket(Bucket="plain")
    if withheld == "GetBucketPolicy":
        target.put_bucket_policy(
            Bucket="plain", Policy=source.get_bucket_policy(Bucket="plain")["Policy"]
        )
    else:
        target.put_bucket_acl(Bucket="plain", ACL="public-read")
    s3_data.block(target, "plain", "BlockPublicPolicy")
    s3_data.set_ownership(target, "plain", "ObjectWriter")
    answering(monkeypatch, refuse)
    output = copy(url(source, "plain"), url(target), exits=1)
    assert not list(entries(target, "plain"))
    assert "publish what the source blocks" in output
    s3_data.give_defaults_of_aws(target, "plain")
    copy(url(source, "plain"), url(target), exits=1)
    assert target.get_object(**NOTE)["Body"].read() == b"lamp"


@pytest.mark.parametrize("means", ["policy", "ACL"])
@pytest.mark.parametrize("guard", ["block", "Deny"])
def test_what_the_source_cannot_publish_stays_out_of_a_public_bucket(
    source, target, monkeypatch, guard, means
):
    policy = source.get_bucket_policy(Bucket="plain")["Policy"]
    source.delete_bucket_policy(Bucket="plain")
    target.create_bucket(Bucket="plain")
    if means == "policy":
        target.put_bucket_policy(Bucket="plain", Policy=policy)
    else:
        target.put_bucket_acl(Bucket="plain", ACL="public-read")
    if guard == "Deny":
        give_a_denial(monkeypatch, source, target)
    else:
        name = "BlockPublicPolicy" if means == "policy" else "BlockPublicAcls"
        s3_data.block(source, "plain", name)
    output = copy(url(source, "plain"), url(target), exits=1)
    assert not list(entries(target, "plain"))
    assert f"the target's {means} would publish" in output


def test_a_policy_that_is_older_than_the_sources_block_is_no_obstacle(source, target):
    copy(url(source, "plain"), url(target))
    s3_data.block(source, "plain", "BlockPublicPolicy")
    source.put_object(Bucket="plain", Key="public/new")
    copy(url(source, "plain"), url(target))


def test_acls_that_the_sources_policy_may_override_are_not_copied(source, target, monkeypatch):
    source.put_object_acl(**NOTE, ACL="public-read")
    give_a_denial(monkeypatch, source, target)
    output = copy(url(source, "plain"), url(target), exits=1)
    assert len(target.get_object_acl(**NOTE)["Grants"]) == 1
    assert "the object differs in its ACL" in output


@pytest.mark.parametrize("refused", ["GetBucketVersioning", "ListObjectVersions"])
def test_only_a_passing_error_of_a_bucket_ends_the_copy(source, target, monkeypatch, refused):
    def refuse(_, operation, parameters):
        if (operation, parameters.get("Bucket")) == (refused, "drafts"):
            facts = {"HTTPStatusCode": status, "HTTPHeaders": {"x-amz-bucket-region": "eu-1"}}
            raise ClientError({"Error": {"Code": code}, "ResponseMetadata": facts}, operation)

    answering(monkeypatch, refuse)
    status, code = 400, "RequestTimeout"
    with pytest.raises(CommandFailed, match="run the same command again"):
        copy(url(source), url(target))
    status, code = 301, "PermanentRedirect"
    (found,) = findings(copy(url(source), url(target), exits=1), "not copied")
    assert found.startswith(f"bucket drafts: {refused} failed")
    assert "?region=eu-1" in found
    assert target.get_object(**NOTE)["Body"].read() == b"lamp"


def test_a_get_returns_the_tags_when_mc_asks_for_them(source):
    def tags():
        return source.get_object(**PLAN)["ResponseMetadata"]["HTTPHeaders"].get("x-amz-tagging")

    def ask(request, **_):
        request.headers["X-Amz-Tagging-Directive"] = "ACCESS"

    source.put_object(**PLAN, Tagging="a%20b=%C3%BC%2B")
    assert tags() is None
    source.meta.events.register("before-sign.s3.GetObject", ask)
    assert tags() == "a%20b=%C3%BC%2B"
