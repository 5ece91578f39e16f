"""Under test: `anel copy` from Redis, Valkey and MinIO to a standalone node, and back."""

import json
import os
import subprocess
import time
from contextlib import closing, suppress
from functools import partial
from itertools import pairwise

import psutil
import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError

from anel import testing
from tests.clients.copy.kit import peers, redis_data, s3_data
from tests.clients.copy.kit.command import copy, findings
from tests.clients.copy.kit.redis_data import send
from tests.clients.kit.redis_server import ValkeyServer
from tests.kit import aws
from tests.process.kit.evidence import IS_LONG

KEYS, LIST_BYTES, OBJECT_BYTES = (
    (200_000, 100_000_000, 2 << 30) if IS_LONG else (10_000, 10_000_000, 96 << 20)
)
MEMORY_BYTES_MAX = 128 << 20  # The interpreter and the long list would not fit together.
LOGINS = {
    f"ANEL_{side}_{name}": value
    for side in ("SOURCE", "TARGET")
    for name, value in peers.LOGIN.items()
}


def copy_with_kills(source, target, *moments):
    """Kill a run when each of these conditions holds, and let a last run finish."""
    variables = os.environ | aws.ISOLATED | LOGINS | {"no_proxy": "*"}
    for moment in (*moments, None):
        peak_bytes, cpu_s, began = 0, 0, time.monotonic()
        process = subprocess.Popen(["anel", "copy", source, target], env=variables)
        try:
            watched = psutil.Process(process.pid)
            while process.poll() is None and not (moment and moment()):
                peak_bytes = max(peak_bytes, watched.memory_info().rss)
                cpu_s = sum(watched.cpu_times()[:2])
                time.sleep(0.05)
        finally:
            process.kill()
        # In the short form a run may end before its moment is seen.
        assert process.wait() == (-9 if moment else 0) or (not IS_LONG and process.wait() == 0)
        print(
            f"ran {time.monotonic() - began:.0f} s, {cpu_s:.0f} CPU s, {peak_bytes >> 20} MiB"
        )
        assert peak_bytes < MEMORY_BYTES_MAX


@pytest.fixture
def node():
    with peers.standalone() as urls:
        yield urls


@pytest.fixture(params=["redis-server", "valkey-server"])
def redis_route(request, node):
    with peers.redis(request.param) as first, peers.redis(request.param) as last:
        redis_data.fill(first)
        yield first, node[0], last


@pytest.fixture
def s3_route(node):
    with peers.minio() as first, peers.minio() as last:
        with s3_at(first) as s3:
            s3_data.fill(s3)
        yield first, node[1], last


def s3_at(url):
    return closing(aws.connect(url, "s3", key=peers.KEY))


def test_many_keys_move_in_and_out_through_kills(redis_route):
    redis_data.fill_many(redis_route[0], KEYS, LIST_BYTES)
    wanted = redis_data.snapshot(redis_route[0])
    assert len(wanted) > KEYS
    some = " ".join(f"key:{n}" for n in range(20))
    for source, target in pairwise(redis_route):
        copy_with_kills(
            source,
            target,
            lambda url=target: send(url, f"EXISTS {some}") > 6,
            lambda url=target: 0 < send(url, "SELECT 3; LLEN backlog") < LIST_BYTES // 1000,
        )
        assert redis_data.snapshot(target) == wanted


def test_many_objects_move_in_and_out_through_kills(s3_route):
    def has(s3, folder):
        with suppress(ClientError):  # The bucket may not exist yet.
            return "Versions" in s3.list_object_versions(Bucket="many", Prefix=folder)

    with s3_at(s3_route[0]) as s3:
        s3_data.fill_many(s3, OBJECT_BYTES)
        wanted = s3_data.snapshot(s3)
    assert sum(len(wanted[name]) for name in wanted if name[0] == "many") == 128 * 3 + 96 + 1
    for source, target in pairwise(s3_route):
        with s3_at(target) as s3:
            copy_with_kills(source, target, partial(has, s3, "030/"), partial(has, s3, "080/"))
            assert s3_data.snapshot(s3) == wanted


def test_planted_differences_of_keys_are_found_both_ways(redis_route):
    for source, target in pairwise(redis_route):
        copy(source, target)
        for name, script in redis_data.PLANTED:
            send(target, script)
            (found,) = findings(copy(source, target, "--compare-only", exits=1))
            assert name in found
            copy(source, target, "--replace")
        assert redis_data.snapshot(source) == redis_data.snapshot(target)


def test_planted_differences_of_buckets_are_found_both_ways(s3_route):
    for source, target in pairwise(s3_route):
        copy(source, target, **LOGINS)
        with s3_at(source) as original, s3_at(target) as s3:
            for words, plant in s3_data.PLANTED:
                plant(s3)
                (found,) = findings(copy(source, target, "--compare-only", exits=1, **LOGINS))
                assert words in found
                copy(source, target, "--replace", **LOGINS)
            assert s3_data.snapshot(original) == s3_data.snapshot(s3)


def test_a_hash_with_expiring_fields_goes_from_valkey_to_anel_and_back(node):
    with peers.redis("valkey-server") as source, peers.redis("valkey-server") as target:
        send(source, f"HSET h a 1 b 2; HPEXPIREAT h {redis_data.LATER_MS} FIELDS 1 a")
        names = [f"f{number}" for number in range(1_200)]
        with redis_data.connect(source, 0) as client:
            client.hset("large", mapping=dict.fromkeys(names, "v"))
            for step in (2, 3, 7):
                client.hpexpireat("large", redis_data.LATER_MS + step, *names[::step])
        copy(source, node[0])
        copy(node[0], target)
        asked = f"HPEXPIRETIME large FIELDS {len(names)} {' '.join(names)}"
        assert send(source, asked) == send(node[0], asked) == send(target, asked)
        for giver, taker in ((source, node[0]), (node[0], target)):
            with redis_data.connect(giver, 0) as old, redis_data.connect(taker, 0) as new:
                new.restore("large", 0, old.dump("large"), replace=True)
        assert send(source, asked) == send(target, asked)
        assert send(target, "HPEXPIRETIME h FIELDS 2 a b") == [redis_data.LATER_MS, -1]
        send(target, "HPERSIST h FIELDS 1 a")
        assert "'h': the value differs" in copy(source, target, exits=1)
    with peers.redis("redis-server") as older:
        assert "cannot expire a hash's fields" in copy(node[0], older, exits=1)
        assert not send(older, "EXISTS h")


@pytest.mark.parametrize("renamed", ["HPEXPIRETIME", "HPEXPIRETIME HEXPIRETIME HPTTL HTTL"])
def test_a_hash_whose_expiries_are_hidden_is_named_and_left_out(node, renamed):
    options = [word for verb in renamed.split() for word in ("--rename-command", verb, "")]
    with ValkeyServer(*options) as server:
        send(source := "redis://{}:{}".format(*server.address), "HSET plain a 1")
        copy(source, node[0])
        send(source, f"HSET h a 1 b 2; HPEXPIREAT h {redis_data.LATER_MS} FIELDS 1 a")
        assert "'h': the source has fields that expire" in copy(source, node[0], exits=1)
        assert not send(node[0], "EXISTS h")
        send(node[0], "HSET h a 1 b 2")
        assert "'h': cannot be compared" in copy(source, node[0], "--compare-only", exits=1)


def test_the_dumps_of_every_type_are_restored(redis_route):
    source, target, _ = redis_route
    for database in (0, 15):
        with (
            redis_data.connect(source, database) as old,
            redis_data.connect(target, database) as new,
        ):
            for name in old.keys("*"):
                new.restore(name, max(old.pexpiretime(name), 0), old.dump(name), absttl=True)
            new.function_restore(old.function_dump(), "REPLACE")
    assert redis_data.snapshot(source) == redis_data.snapshot(target)


def test_markers_that_hide_nothing_are_no_difference_at_minio(node):
    with peers.minio() as target, s3_at(node[1]) as original, s3_at(target) as s3:
        original.create_bucket(Bucket="drafts")
        s3_data.set_versioning(original, "drafts")
        for history in ("-a--", "b"):
            s3_data.write_history(original, s3_data.PLAN, history)
            copy(node[1], target, **LOGINS)
        assert ["ETag" in each for each in s3_data.entries(s3, "drafts")] == [True, False, True]


def test_metadata_that_is_not_ascii_returns_to_minio_as_it_was(s3_route):
    def add(params, **_):
        params["headers"] |= {
            "x-amz-meta-raw": "relatório",
            "x-amz-meta-own": "=?utf-8?q?=C3=B3?=",
        }

    first, anel, last = s3_route
    with s3_at(first) as original, s3_at(last) as s3:
        original.meta.events.register("before-call.s3.PutObject", add)
        original.put_object(**s3_data.NOTE, Body="lamp")
        for source, target in ((first, anel), (anel, last)):
            assert "RFC 2047" in copy(source, target, **LOGINS)
        assert s3_data.snapshot(original) == s3_data.snapshot(s3)
        encoded = {"raw": "=?UTF-8?B?cmVsYXTDs3Jpbw==?=", "own": "=?utf-8?q?=C3=B3?="}
        s3.put_object(**s3_data.NOTE, Body="lamp", Metadata=encoded)
        assert "differs in its x-amz-meta-raw" in copy(first, last, exits=1, **LOGINS)


def test_a_bucket_with_an_object_lock_gets_checksums(node):
    with peers.minio() as target, s3_at(node[1]) as original, s3_at(target) as s3:
        original.create_bucket(Bucket="plain")
        original.put_object(**s3_data.NOTE, Body="lamp")
        s3.create_bucket(Bucket="plain", ObjectLockEnabledForBucket=True)
        sent = []
        with pytest.MonkeyPatch.context() as patch:
            call = BaseClient._make_api_call
            patch.setattr(
                BaseClient,
                "_make_api_call",
                lambda *words: sent.append(words[2]) or call(*words),
            )
            assert "plain, object lock" in copy(node[1], target, exits=1, **LOGINS)
        assert sum("ContentMD5" in each for each in sent) == 1
        assert s3.get_object(**s3_data.NOTE)["Body"].read() == b"lamp"


def test_what_the_source_blocks_is_not_copied_into_a_public_bucket(node):
    with peers.minio() as target, s3_at(node[1]) as original, s3_at(target) as s3:
        original.create_bucket(Bucket="plain")
        s3_data.give_defaults_of_aws(original, "plain")
        copy(node[1], target, **LOGINS)
        original.put_object(Bucket="plain", Key="public/not")
        policy = {"Version": "2012-10-17", "Statement": [s3_data.STATEMENT]}
        s3.put_bucket_policy(Bucket="plain", Policy=json.dumps(policy))
        assert "would publish" in copy(node[1], target, "--replace", exits=1, **LOGINS)
        assert not list(s3_data.entries(s3, "plain"))


def test_settings_that_would_change_their_meaning_are_named_and_left_out():
    def extend(params, **_):
        params["body"] = params["body"].replace(
            b"</Days>", b"</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions>"
        )

    statement = s3_data.STATEMENT | {"Action": ["s3:PutObject"]}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    with testing.cluster(1) as ring, peers.minio() as minio:
        anel = ring.nodes[0].url("aws")  # This ring stores the policy without effect.
        for source, target in ((anel, minio), (minio, anel)):
            with s3_at(source) as s3:
                if source == anel:
                    s3.create_bucket(Bucket="plain")
                s3.put_bucket_policy(Bucket="plain", Policy=policy)
                output = copy(source, target, exits=1, **LOGINS)
                assert "no effect in Anel, because of the action s3:PutObject" in output
                assert "not set at the target" in output
                s3.delete_bucket_policy(Bucket="plain")
        with s3_at(minio) as s3:
            s3.meta.events.register("before-call.s3", extend)
            s3.put_bucket_lifecycle_configuration(
                Bucket="plain", LifecycleConfiguration={"Rules": [s3_data.RULE]}
            )
        assert "MinIO's own ExpiredObjectAllVersions" in copy(minio, anel, exits=1, **LOGINS)
