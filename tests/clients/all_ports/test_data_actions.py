"""The console's actions are guarded and exact, and its searches and downloads are complete."""

import json
from contextlib import closing
from itertools import product
from unittest import mock
from urllib.parse import parse_qs

import pytest
import redis
from confluent_kafka import Producer

from anel.data.consistency import ConsistencyLevel
from anel.doors.kit.views import bytes_text
from anel.doors.resp.console import actions, listing
from anel.doors.resp.console.queries import connected, execute
from anel.errors import OutcomeUnknown
from anel.registry import DOORS, load
from anel.security.logins import Logins
from anel.security.permissions import resource_named
from anel.security.roles import ANYONE
from anel.testing import cluster
from tests.clients.all_ports.test_data_views import (
    NASTY,
    browse,
    cells,
    post,
    query,
    writes_allowed,
)
from tests.clients.s3.kit.versioning import set_versioning
from tests.kit import aws
from tests.kit.http import HttpClient
from tests.kit.kafka import Wire
from tests.kit.kafka_groups import Member
from tests.kit.queues import Queue
from tests.process.kit.waiting import wait_until

DECLARED = [
    (name, action)
    for door in DOORS.values()
    for name, view in door.views.items()
    for action in (load(view.actions) if view.actions else ())
]
ITEM = '{"p": {"S": "a"}}'
VALUES = {  # Enough for each action of a view to reach its protocol.
    "redis": {
        "database": "0",
        "key": "k",
        "type": "hash",
        "field": "g",
        "value": "w",
        "seconds": "900",
        **actions.element_target(b"f", b"v"),
    },
    "s3": {
        "bucket": "things",
        "key": "k",
        "etag": "*",
        "version": "null",
        "folder": "",
        "cursor": "",
    },
    "dynamodb": {
        "table": "things",
        "key": ITEM,
        "shown": ITEM,
        "item": '{"p": {"S": "a"}, "n": {"N": "1"}}',
    },
    "sqs": {
        "name": "things",
        "body": "b",
        "attributes": "a=b",
        "destination": "",
        "dead_letters": "",
        "receives": "1",
    },
    "sns": {"name": "things", "body": "b", "attributes": "a=b"},
    "topics": {
        "topic": "things",
        "partitions": "1",
        "partition": "0",
        "value": "v",
        "settings": "",
        "headers": "",
    },
    "groups": {"group": "g", "topic": "things", "position": "a time", "time": "2030-01-01"},
}


@pytest.fixture(scope="module")
def node(long_node_timeouts):
    with cluster(1, store="memory") as ring, writes_allowed(ring.nodes[0]):
        yield ring.nodes[0]


@pytest.fixture
def http(node):
    return HttpClient(node)


@pytest.fixture
def cache(node):
    with redis.Redis(*node.address("resp")) as client:
        client.flushall()
        yield client


def act(http, view, action, values, headers=(), **more):
    body = json.dumps({"view": view, "action": action, "values": values, **more})
    status, answer = http.send("POST", "/data", body, headers)
    return status, json.loads(answer)["message"]


def offered(http, name, *path):
    """Open a page, and return a function that submits one of its actions as a browser would."""
    (action,) = (
        each for each in http.get("/data", path=path)["actions"] if each["name"] == name
    )
    values = action["target"] | {
        each["name"]: each.get("value", "") for each in action["fields"]
    }
    return lambda **typed: act(http, path[0], name, values | typed)


def test_every_action_needs_the_setting_its_own_site_and_the_permission(long_node_timeouts):
    with cluster(1, store="memory", roles={"root": "secret"}) as ring:
        (node,) = ring.nodes
        root, reader = HttpClient(node, ("root", "secret")), HttpClient(node, ("ana", "pw"))
        with writes_allowed(node):
            query(root, "redis", "ACL SETUSER ana on >pw ~* +@read +@transaction")
            query(root, "redis", "HSET k f v")
            for view in ("s3", "sqs", "sns", "topics"):
                assert act(root, view, "create", VALUES[view])[0] == 200
            for keyspace in ("anel_aws", "anel_s3"):
                query(root, "cql", f"GRANT SELECT ON KEYSPACE {keyspace} TO ana")
        with (
            mock.patch.object(Logins, "without_login", return_value=ANYONE),  # It has no keys.
            closing(aws.connect(node.url("aws"), "s3")) as s3,
        ):
            set_versioning(s3, "things")
            for body in (b"old", b"current"):
                s3.put_object(Bucket="things", Key="k", Body=body)
        foreign = [{"Origin": "http://other.example"}, {"Sec-Fetch-Site": "cross-site"}]
        for view, action in DECLARED:
            values = VALUES[view] | (
                {"key": "new", "bucket": "new"} if action == "create" else {}
            )
            status, message = act(root, view, action, values)
            assert (status, "allow_writes" in message) == (403, True)
            with writes_allowed(node):
                assert act(HttpClient(node), view, action, values)[0] == 401
                assert act(reader, view, action, values)[0] == 403, (view, action)
                assert act(root, view, action, values, {"Content-Type": "text/plain"})[0] == 415
                for headers in foreign:
                    assert act(root, view, action, values, headers)[0] == 403
        assert cells(query(root, "redis", "HGETALL k")) == [["f", "v"]]

        def upload(who, headers=()):
            return who.send("PUT", "/object", b"x", headers, bucket="things", key="d/a")[0]

        assert [upload(reader), *(upload(root, each) for each in foreign), upload(root)] == [
            403,
            403,
            403,
            200,
        ]
        with writes_allowed(node):
            assert act(reader, "s3", "delete", {"bucket": "things", "folder": "d/"})[0] == 403
            for permission, status in (("MODIFY", 403), ("DROP", 200)):
                grant(root, "ana", [permission], "s3-bucket:things")
                assert act(reader, "s3", "prune", VALUES["s3"])[0] == status


def grant(root, role, permissions, resource):
    order = {
        "do": "grant",
        "name": role,
        "permissions": permissions,
        "resource": resource_named(resource),
    }
    status, answer = root.send("POST", "/roles", json.dumps(order))
    assert status == 200, answer


def test_a_role_is_offered_the_actions_for_which_it_has_the_permission(long_node_timeouts):
    with cluster(1, store="memory", roles={"root": "secret"}) as ring:
        (node,) = ring.nodes
        root, ana = HttpClient(node, ("root", "secret")), HttpClient(node, ("ana", "pw"))

        def names(*path):
            return [each["name"] for each in ana.get("/data", path=path)["actions"]]

        with writes_allowed(node):
            query(root, "redis", "ACL SETUSER ana on >pw ~* +@read +@transaction +@hash")
            query(root, "redis", "HSET k f v")
            assert names("redis", "db0") == ["create"]
            assert names("redis", "db0", "k") == ["add", "remove"]
            assert names("redis", "db0", "k", "f") == ["edit", "remove"]
            for view, kind, permission, expected in (
                ("s3", "s3-bucket", "DROP", ["drop"]),
                ("sqs", "queue", "MODIFY", ["send", "purge"]),
                ("sns", "sns-topic", "MODIFY", ["publish"]),
                ("topics", "kafka-topic", "MODIFY", ["produce"]),
            ):
                assert act(root, view, "create", VALUES[view])[0] == 200
                grant(root, "ana", ["SELECT"], f"{kind}:absent")
                assert ana.get("/data", path=view)["note"].endswith("that your role may read.")
                grant(root, "ana", ["SELECT"], f"{kind}:things")
                assert names(view) == names(view, "things") == []
                grant(root, "ana", ["CREATE", permission], f"{kind}:th*")
                assert (names(view), names(view, "things")) == (["create"], expected)


def test_odd_values_are_no_internal_errors(node, http):
    aws.create_table(aws.connect(node.url("aws")), "things")
    odd = [
        None,
        "",
        "-1",
        "é\0/:=",
        "9" * 70_000,
        '{"p": 1, "": null}',
        '{"p": {"S": "a"}, "x": [1]}',
    ]
    for view, action in DECLARED:
        act(http, view, "create", VALUES[view])
        for name, value in product(VALUES[view], odd):
            values = {n: v for n, v in (VALUES[view] | {name: value}).items() if v is not None}
            status, message = act(http, view, action, values)
            assert status < 500, (view, action, name, value and value[:30], message)
    assert [act(http, *each, {})[0] for each in (("cql", "drop"), ("redis", "flush"))] == [
        404,
        400,
    ]


@pytest.mark.parametrize(
    ("create", "element", "read"),
    [
        (("SET", "k", "1"), (), ("GET", "k")),
        (("HSET", "k", "*", "1"), ("\\x2a",), ("HGET", "k", "*")),
        (("RPUSH", "k", "1"), ("0",), ("LINDEX", "k", 0)),
        (("SADD", "k", "1"), ("1",), ("SRANDMEMBER", "k")),
        (("ZADD", "k", "1", "m"), ("m",), ("ZSCORE", "k", "m")),
    ],
)
def test_an_edit_keeps_the_expiry_and_needs_the_value_that_was_shown(
    http, cache, create, element, read
):
    cache.execute_command(*create)
    cache.expire("k", 10_000)
    expiry, edit = cache.pexpiretime("k"), offered(http, "edit", "redis", "db0", "k", *element)
    value = 0.1 + 0.2 if create[0] == "ZADD" else bytes(range(256)) + b"\\x41"
    assert edit()[0] == 200
    assert edit(value=bytes_text(value) if isinstance(value, bytes) else str(value))[0] == 200
    assert "has changed" in edit(value="3")[1]
    assert (cache.execute_command(*read), cache.pexpiretime("k")) == (value, expiry)


@pytest.mark.parametrize(("field", "kept"), [(b"f", b"theirs"), (b"other", b"mine")])
def test_an_edit_notices_a_write_after_its_comparison(http, cache, monkeypatch, field, kept):
    cache.hset("k", "f", "old")
    check, writes = actions._check_unchanged, [field]

    async def check_and_interfere(client, form, key):
        await check(client, form, key)
        if writes:
            with connected(client.door, form.principal) as other:
                await execute(other, b"HSET", key, writes.pop(), b"theirs")

    monkeypatch.setattr(actions, "_check_unchanged", check_and_interfere)
    status, _ = offered(http, "edit", "redis", "db0", "k", "f")(value="mine")
    assert (status == 200, cache.hget("k", "f")) == (kept == b"mine", kept)


def test_an_edit_keeps_the_expiry_of_a_field(http, cache):
    cache.hset("k", "f", "old")
    cache.hexpire("k", 10_000, "f")
    expiry, path = cache.hpexpiretime("k", "f"), ("redis", "db0", "k", "f")
    assert offered(http, "edit", *path)(value="new")[0] == 200
    assert (cache.hget("k", "f"), cache.hpexpiretime("k", "f")) == (b"new", expiry)
    assert "hours" in dict(http.get("/data", path=path)["facts"])["Expires"]


def test_a_hash_shows_the_expiries_of_its_fields(http, cache):
    cache.hset("k", mapping={"brief": 1, "lasting": 2})
    assert browse(http, "redis", "db0", "k")[0]["columns"] == ["Field", "Value"]
    cache.hexpire("k", 3 * 86_400, "brief")
    (page,) = browse(http, "redis", "db0", "k")
    assert page["columns"] == ["Field", "Value", "Expires"]
    assert sorted(cells([page])) == [["brief", "1", "in 3 days"], ["lasting", "2", None]]


def test_an_expiry_is_removed_only_on_purpose(http, cache):
    cache.set("k", "v", ex=9_000)
    assert offered(http, "expire", "redis", "db0", "k")()[0] == 200
    assert 0 < cache.ttl("k") <= 9_000
    assert offered(http, "persist", "redis", "db0", "k")()[0] == 200
    assert cache.ttl("k") == -1


def test_an_error_inside_the_transaction_is_reported(http, cache):
    cache.zadd("k", {"m": 1})
    assert "not a valid float" in offered(http, "edit", "redis", "db0", "k", "m")(value="x")[1]


def test_a_request_that_arrives_twice_runs_once(http, cache):
    cache.rpush("k", "first")
    values = {"database": "0", "key": "k", "type": "list", "value": "v"}
    assert [act(http, "redis", "add", values, id="one")[0] for _ in range(2)] == [200, 500]
    assert cache.llen("k") == 2


def test_a_new_element_does_not_bring_back_a_key_that_is_gone(http, cache):
    cache.hset("session", "user", "ana")
    add = offered(http, "add", "redis", "db0", "session")
    cache.pexpireat("session", 1)
    assert "has changed" in add(field="cart", value="1")[1]
    assert not cache.exists("session")


@pytest.mark.parametrize(
    ("view", "action"),
    [("redis", "add"), ("sqs", "send"), ("s3", "delete"), ("topics", "produce")],
)
def test_an_unknown_outcome_is_not_reported_as_a_refusal(
    node, http, cache, monkeypatch, view, action
):
    act(http, view, "create", VALUES[view])
    runner = node.server.node.programs
    run = runner.run

    def lose_writes(table, program, level, commit_level, done, *more, **options):
        lost = OutcomeUnknown(ConsistencyLevel.QUORUM, 2, 1)
        answer = (lambda _: done(lost)) if program.writes else done
        run(table, program, level, commit_level, answer, *more, **options)

    monkeypatch.setattr(runner, "run", lose_writes)
    assert act(http, view, action, VALUES[view])[0] in (500, 504)


def test_an_items_edit_touches_only_its_changed_attributes(node, http):
    dynamodb = aws.connect(node.url("aws"))
    table, key = aws.create_table(dynamodb), {"p": {"S": "a"}}
    shown = key | {"a.b": {"NS": ["1", "2"]}, "gone": {"NULL": True}, "theirs": {"N": "1"}}
    dynamodb.put_item(TableName=table, Item=shown)
    edit = offered(http, "edit", "dynamodb", table, "a")
    dynamodb.put_item(TableName=table, Item=shown | {"theirs": {"N": "2"}})
    assert "has changed" in edit(item=json.dumps(shown | {"theirs": {"N": "3"}}))[1]
    assert "key cannot change" in edit(item=json.dumps(shown | {"p": {"S": "b"}}))[1]
    mine = key | {"a.b": {"N": "9" * 38}, "theirs": {"N": "1"}}
    assert edit(item=json.dumps(mine))[0] == 200
    assert offered(http, "create", "dynamodb", table)(item=ITEM)[0] == 409
    assert dynamodb.scan(TableName=table)["Items"] == [mine | {"theirs": {"N": "2"}}]
    dynamodb.delete_item(TableName=table, Key=key)
    assert "has changed" in edit(item=json.dumps(shown | {"new": {"N": "1"}}))[1]


def test_a_replaced_object_is_not_deleted_nor_a_bucket_created_twice(node, http):
    with closing(aws.connect(node.url("aws"), "s3")) as s3:
        s3.create_bucket(Bucket="kept")
        drop = offered(http, "drop", "s3", "kept")
        s3.put_object(Bucket="kept", Key="a", Body=b"shown")
        delete = offered(http, "delete", "s3", "kept", "a")
        s3.put_object(Bucket="kept", Key="a", Body=b"newer")
        assert ("has changed" in delete()[1], "BucketNotEmpty" in drop()[1]) == (True, True)
        assert offered(http, "create", "s3")(bucket="kept")[0] == 409
        set_versioning(s3, "kept")
        s3.delete_object(Bucket="kept", Key="a")
        assert offered(http, "restore", "s3", "kept", "a", "history", "null")()[0] == 200
        assert s3.get_object(Bucket="kept", Key="a")["Body"].read() == b"newer"


@pytest.mark.parametrize(
    ("state", "said", "sizes_left"),
    [
        ("", "cannot be undone", []),
        ("Enabled", "All versions stay", [2, 1]),
        ("Suspended", "“null”, even an older one, is lost", [2]),
    ],
)
def test_a_warning_says_which_versions_are_lost(node, http, state, said, sizes_left):
    bucket = f"warned{state.lower()}"
    pages = [("s3", bucket), ("s3", bucket, "a"), ("s3", bucket, "a", "history", "null")]
    with closing(aws.connect(node.url("aws"), "s3")) as s3:
        s3.create_bucket(Bucket=bucket)
        s3.put_object(Bucket=bucket, Key="a", Body=b"1")
        if state:
            set_versioning(s3, bucket)
            s3.put_object(Bucket=bucket, Key="a", Body=b"22")
            set_versioning(s3, bucket, state)
        for path in pages:
            assert said in http.get("/data", path=path)["actions"][0]["warning"]
        assert offered(http, "delete", *pages[1])()[0] == 200
        left = s3.list_object_versions(Bucket=bucket).get("Versions", [])
        assert [each["Size"] for each in left] == sizes_left


def test_an_item_in_plain_json_is_refused_with_the_attribute_and_the_format(node, http):
    table = aws.create_table(aws.connect(node.url("aws")), "plain")
    create = offered(http, "create", "dynamodb", table)
    assert create(item=ITEM)[0] == 200
    for submit, item, name in (
        (create, '{"p": "b"}', "p"),
        (create, '{"p": {"S": "b"}, "tags": {"L": ["x"]}}', "tags"),
        (offered(http, "edit", "dynamodb", table, "a"), '{"p": {"S": "a"}, "n": 5}', "n"),
    ):
        status, message = submit(item=item)
        assert (status, f"“{name}”" in message, '{"N": "1.5"}' in message) == (400, True, True)


def test_attributes_beyond_the_hundredth_share_a_column(node, http):
    dynamodb = aws.connect(node.url("aws"))
    table = aws.create_table(dynamodb, "wide")
    for key, count in (("a", 99), ("b", 101), ("c", 1_000)):
        item = {f"n{number:03}": {"N": "1"} for number in range(count)}
        dynamodb.put_item(TableName=table, Item=item | {"p": {"S": key}})
    sheet = http.get("/data", path=["dynamodb", table])
    fits, spills, is_cut = sorted(sheet["rows"], key=lambda row: row["cells"][0])
    assert sheet["columns"][99:] == ["n098", "(901 more)"]
    assert (fits["cells"][100], spills["cells"][100]) == (None, "{'n099': 1, 'n100': 1}")
    assert is_cut["originals"]["100"]["is_cut"]


def test_a_fifo_topic_publishes_to_a_fifo_queue(node, http):
    for view in ("sqs", "sns"):
        assert offered(http, "create", view)(name="ordered.fifo")[0] == 200
    sns, queue = (
        aws.connect(node.url("aws"), "sns"),
        Queue(aws.connect(node.url("aws"), "sqs"), "ordered.fifo", FifoQueue="true"),
    )
    sns.subscribe(TopicArn=queue.arn.replace("sqs", "sns"), Protocol="sqs", Endpoint=queue.arn)
    for view, action in (("sqs", "send"), ("sns", "publish")):
        offered(http, action, view, queue.name)(
            body="b", MessageGroupId="g", MessageDeduplicationId=view
        )
    assert len(queue.bodies()) == 2


def test_a_key_goes_to_the_partition_that_the_java_partitioner_chooses(node, http):
    assert offered(http, "create", "topics")(topic="keyed", partitions="7")[0] == 200
    producer = Producer(
        {"bootstrap.servers": "{}:{}".format(*node.address("kafka")), "partitioner": "murmur2"}
    )
    produce = offered(http, "produce", "topics", "keyed")
    for size in range(1, 13):
        producer.produce("keyed", key="é-customer-17"[:size])
        assert produce(key="é-customer-17"[:size], is_tombstone="yes")[0] == 200
    assert producer.flush(100) == 0
    found = [(each[1], *each[3:]) for each in cells(browse(http, "topics", "keyed"))]
    assert (len(found), len(set(found))) == (24, 12)


def test_offsets_are_reset_to_a_time_but_not_under_a_member(node, http):
    with Wire(node.address("kafka")) as wire:
        topic, member = wire.create(partitions=2), Member(wire, "timed")
        for index, time_ms in ((0, 1_000), (0, 61_000), (0, 62_000), (1, 1_000), (1, 2_000)):
            wire.append(topic, b"x", index=index, time_ms=time_ms)
        member.commit(topic, 0)
        reset = offered(http, "reset", "groups", "timed")
        assert reset(topic=topic, position="a time", time="1970-01-01T00:01")[0] == 200
        member.join_alone()
        assert "Stop its consumers" in reset(topic=topic, position="the beginning")[1]
        assert [each[2] for each in cells(browse(http, "groups", "timed"))] == ["1", "2"]


@pytest.mark.parametrize("database", [0, 1])
def test_a_key_is_found_at_once_and_a_pattern_in_steps(
    node, http, cache, monkeypatch, database
):
    monkeypatch.setattr(listing, "VIEW_READS_MAX", 3)
    monkeypatch.setattr("anel.doors.resp.server.scan._FURTHER_KEYS", 0)
    path, names = ("redis", f"db{database}"), [f"user:{n:04}" for n in range(1_500)]
    with redis.Redis(*node.address("resp"), db=database) as client:
        for start in range(0, len(names), 500):
            client.mset(dict.fromkeys([*names[start : start + 500], "a*[b", "ax[b", NASTY], 1))
    for name in (*names[::300], "a*[b"):
        assert http.get("/data", path=path, filter=name)["rows"][0]["target"] == {"key": name}
    for text, expected in (
        ("*7", names[7::10]),
        ("user:000", names[:10]),
        ("a\\x2a*", ["a\\x2a[b"]),
        ("none", []),
    ):
        steps = browse(http, *path, filter=text)
        assert sorted(each[0] for each in cells(steps)) == expected
        assert [(each["is_partial"], 0 < each["searched"] < 1) for each in steps] == [
            (True, True)
        ] * (len(steps) - 1) + [(False, False)]
        assert len(steps) > 1


def test_the_steps_of_a_listing_count_each_key_of_a_prefix_once(http, cache, monkeypatch):
    monkeypatch.setattr(listing, "VIEW_READS_MAX", 3)
    for start in range(0, 1_500, 500):
        cache.mset({f"session:{start + n}": 1 for n in range(500)})
    steps = browse(http, "redis", "db0")
    assert [each["is_partial"] for each in steps] == [True, False]
    assert sum(row["fold"]["count"] for each in steps for row in each["rows"]) == 1_500
    assert all(row[2].endswith("keys or more") for row in cells(steps))


def test_a_backslash_in_a_pattern_stands_for_itself(http, cache):
    cache.mset({r"App\Models\User:1": 1, "AppModelsUser:1": 1})
    for text in (r"App\Models", r"App\Models\*", r"*\User:?", r"App\x5cModels*"):
        found = cells(browse(http, "redis", "db0", filter=text))
        assert [each[0] for each in found] == [r"App\x5cModels\x5cUser:1"], text


def test_an_old_version_is_downloaded_and_a_cut_object_states_no_false_size(node, http):
    with closing(aws.connect(node.url("aws"), "s3")) as s3:
        s3.create_bucket(Bucket="aged")
        s3.put_object(Bucket="aged", Key="a", Body=b"old")
        set_versioning(s3, "aged")
        s3.put_object(Bucket="aged", Key="a", Body=b"x" * 300_000)
    old = http.get("/data", path=["s3", "aged", "a", "history", "null"])
    route, _, fields = old["download"].partition("?")
    assert http.send("GET", route, **parse_qs(fields)) == (200, b"old")
    (cut,) = http.get("/data", path=["s3", "aged", "a"])["documents"]
    assert cut["text"].endswith("x…")  # Only the beginning was read, so its size says nothing.


def test_a_topic_is_searched_to_its_end_and_followed_from_there(node, http):
    with Wire(node.address("kafka")) as wire:
        topic = wire.create(partitions=3)
        for index in (0, 2):
            wire.append(topic, *[b"hay", b"a needle"] * 70, index=index)
        found = [
            (int(each[1]), int(each[0]))
            for each in cells(browse(http, "topics", topic, filter="needle"))
        ]
        assert found == list(product((0, 2), range(1, 140, 2)))
        first = http.get("/data", path=["topics", topic], after="0")
        assert "left out" in first["note"]
        wire.append(topic, b"late", index=2, time_ms=1)
        second = http.get("/data", path=["topics", topic], after=first["follow"])
        assert ([each[-1] for each in cells([second])], second["note"]) == (["late"], "")


def test_a_topic_is_searched_for_an_escape_as_typed_and_as_a_byte(node, http):
    with Wire(node.address("kafka")) as wire:
        topic = wire.create()
        wire.append(topic, rb"C:\bin\xff", b"bin\xff", b"bin")
    found = cells(browse(http, "topics", topic, filter=r"bin\xff"))
    assert [each[0] for each in found] == ["0", "1"]


def test_a_topic_is_searched_for_a_text_as_json_escapes_it(node, http):
    values = ('"José😀"', r'"Jos\u00e9\ud83d\ude00"', r'"Jos\u00E9\uD83D\uDE00"', '"Jose"')
    with Wire(node.address("kafka")) as wire:
        topic = wire.create()
        wire.append(topic, *map(str.encode, values))
    found = cells(browse(http, "topics", topic, filter=values[0]))
    assert [each[0] for each in found] == ["0", "1", "2"]


def test_a_file_and_a_map_are_found_at_once_by_their_names(http, monkeypatch):
    monkeypatch.setattr("anel.doors.kit.views.VIEW_ROWS", 1)
    monkeypatch.setattr("anel.doors.kit.views.VIEW_READS_MAX", 1)
    for root, view in (("/files", "files"), ("/kv", "buckets")):
        for number in range(9):
            http.send("PUT", f"{root}/d/{number}", b"abc")
        for number in range(9):
            steps = browse(http, view, filter=f"d/{number}")
            assert [len(each["rows"]) for each in steps] == [1] + [0] * (len(steps) - 1)
    assert http.send("GET", http.get("/data", path=["files", "d/1"])["download"]) == (
        200,
        b"abc",
    )


def test_a_cut_value_is_downloaded_whole_unless_it_has_changed(http, cache):
    value, path = NASTY + b"x" * 300_000, ["redis", "db0", "k"]
    cache.set("k", value)
    (original,) = http.get("/data", path=path)["rows"][0]["originals"].values()
    assert original["is_cut"]
    assert http.send("GET", "/data", path=path, download=original["digest"]) == (200, value)
    for text, is_served in (("GETDEL k", False), ("GET k", True)):
        body = json.dumps({"language": "redis", "text": text, "download": original["digest"]})
        assert (http.send("POST", "/query", body) == (200, value)) == is_served
    cache.append("k", "y")
    assert http.send("GET", "/data", path=path, download=original["digest"])[0] == 404


def test_a_binary_field_of_a_streams_message_is_downloaded_exactly(http, cache):
    path = ["redis", "db0", "k", cache.xadd("k", {"a": "1", "b": NASTY}).decode()]
    digest = http.get("/data", path=path)["rows"][1]["originals"]["1"]["digest"]
    assert http.send("GET", "/data", path=path, download=digest) == (200, NASTY)


def test_a_member_survives_an_edit_that_is_refused(long_node_timeouts):
    with cluster(1, store="memory") as ring, writes_allowed(ring.nodes[0]):
        http = HttpClient(ring.nodes[0])
        query(http, "redis", "SADD k a b")
        offered(http, "edit", "redis", "db0", "k", "a")(value="x" * 1_500_000)
        query(http, "redis", "SETRANGE large 2000000 x")
        query(http, "redis", "CONFIG SET maxmemory 1mb")
        wait_until(lambda: post(http, "redis", "APPEND more x")[0] != 200)
        assert "OOM" in offered(http, "edit", "redis", "db0", "k", "b")(value="c" * 500_000)[1]
        assert cells(query(http, "redis", "SCARD k")) == [["2"]]


def test_a_member_is_not_edited_into_another_one(http, cache):
    cache.sadd("k", "a", "b")
    values = {"database": "0", "key": "k", "type": "set", "value": "b"}
    _, message = act(http, "redis", "edit", values | actions.element_target(b"a", b"a"))
    assert "exists already" in message
    assert cache.smembers("k") == {b"a", b"b"}
