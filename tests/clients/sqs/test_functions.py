"""Functions as `anel_aws.function` runs them: Lambda's events, retries and failures."""

import json
import logging
import threading
import time
import warnings
from contextlib import closing

import pytest

from anel.errors import ConfigurationError, NotReady
from anel.functions.shard_poller import ShardPoller
from tests.kit import aws
from tests.kit.http import HttpClient
from tests.kit.queues import Queue
from tests.process.kit.waiting import wait_until

STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}


@pytest.fixture
def db(anel_aws):
    with closing(aws.connect(anel_aws.url)) as client:
        aws.create_table(client, "orders", StreamSpecification=STREAM)
        yield client


@pytest.fixture
def sqs(anel_aws):
    with closing(aws.connect(anel_aws.url, "sqs")) as client:
        yield client


def put(db, keys, **more):
    for key in keys:
        db.put_item(TableName="orders", Item={"p": {"S": key}, **more})


def keys(event):
    return "".join(record["dynamodb"]["Keys"]["p"]["S"] for record in event["Records"])


def batches(function):
    return list(map(keys, function.events))


def ignore(event, context):
    pass


def refuse(poison):
    def handler(event, context):
        if poison in keys(event):
            raise ValueError(f"bad {poison}")

    return handler


def report(poison):
    def handler(event, context):
        bad = [r["dynamodb"] for r in event["Records"] if keys({"Records": [r]}) == poison]
        return {"batchItemFailures": [{"itemIdentifier": r["SequenceNumber"]} for r in bad]}

    return handler


def test_a_stream_event_and_the_context_have_lambdas_shape(anel_aws, db):
    contexts = []
    function = anel_aws.function(
        lambda _, context: contexts.append(context), "dynamodb:orders", name="f", timeout_s=900
    )
    put(db, "a", b={"B": b"\0"})
    db.delete_item(TableName="orders", Key={"p": {"S": "a"}})
    anel_aws.settle()
    insert, remove = function.records
    assert (insert["eventName"], remove["eventName"]) == ("INSERT", "REMOVE")
    assert insert["eventSource"] == "aws:dynamodb"
    table = db.describe_table(TableName="orders")["Table"]
    assert insert["eventSourceARN"] == table["LatestStreamArn"]
    assert insert["dynamodb"]["NewImage"] == {"p": {"S": "a"}, "b": {"B": "AA=="}}
    assert remove["dynamodb"]["OldImage"] == insert["dynamodb"]["NewImage"]
    context = contexts[0]
    assert context.invoked_function_arn == "arn:aws:lambda:us-east-1:000000000000:function:f"
    # serverless-offline#1687: the remaining time ignored the timeout.
    assert 600_000 < context.get_remaining_time_in_millis() <= 900_000


def test_an_expiry_names_the_service_in_lambdas_spelling(anel_aws, db):
    expiries = [
        {"userIdentity": {"type": ["Service"], "principalId": ["dynamodb.amazonaws.com"]}}
    ]
    function = anel_aws.function(ignore, "dynamodb:orders", filters=expiries)
    ttl = {"Enabled": True, "AttributeName": "t"}
    db.update_time_to_live(TableName="orders", TimeToLiveSpecification=ttl)
    put(db, "a", t={"N": str(int(anel_aws.time()) + 100)})
    anel_aws.advance(200)
    assert [record["eventName"] for record in function.records] == ["REMOVE"]


def test_a_queue_event_has_lambdas_spelling(anel_aws, sqs):
    """localstack#2255 and #4628: attributes were capitalized, or missing."""
    queue = Queue(sqs, "jobs")
    function = anel_aws.function(ignore, "sqs:jobs")
    queue.send("hello", MessageAttributes={"k": {"DataType": "String", "StringValue": "v"}})
    anel_aws.settle()
    (record,) = function.records
    assert record["messageAttributes"] == {
        "k": {
            "stringValue": "v",
            "dataType": "String",
            "stringListValues": [],
            "binaryListValues": [],
        }
    }
    assert record["attributes"]["ApproximateReceiveCount"] == "1"
    assert (record["body"], record["eventSourceARN"]) == ("hello", queue.arn)
    assert queue.counts() == (0, 0, 0)


def test_each_function_on_a_stream_gets_every_record(anel_aws, db):
    """localstack#7918: with two functions on one stream, some were not called."""
    put(db, "ab")
    first = anel_aws.function(ignore, "dynamodb:orders", batch_size=1)
    second = anel_aws.function(ignore, "dynamodb:orders")
    late = anel_aws.function(ignore, "dynamodb:orders", starting_position="LATEST")
    put(db, "c")
    anel_aws.settle()
    assert batches(first) == ["a", "b", "c"]
    assert ("".join(batches(second)), batches(late)) == ("abc", ["c"])


def test_a_function_waits_for_its_source_and_follows_a_new_one(anel_aws, db, sqs):
    db.delete_table(TableName="orders")
    stream = anel_aws.function(ignore, "dynamodb:orders")
    queue = anel_aws.function(ignore, "sqs:jobs")
    with pytest.warns(UserWarning, match="is still waiting") as warned:
        anel_aws.settle()
    assert [(str(each.message), each.filename) for each in warned] == [
        ("the function ignore is still waiting for a stream on the table orders", __file__),
        ("the function ignore-2 is still waiting for the queue jobs", __file__),
    ]
    for key in "ab":
        aws.create_table(db, "orders", StreamSpecification=STREAM)
        jobs = Queue(sqs, "jobs")
        put(db, key)
        jobs.fill([key])  # localstack#2198: a batch of sends called no function.
        anel_aws.settle()
        db.delete_table(TableName="orders")
        jobs.call("delete_queue")
    assert batches(stream) == [record["body"] for record in queue.records] == ["a", "b"]


def test_a_function_gets_what_was_written_while_it_was_down_to_tables_that_are_gone(
    anel_aws, db
):
    put(db, "x")
    db.delete_table(TableName="orders")  # This was before the function's start.
    aws.create_table(db, "orders", StreamSpecification=STREAM)
    put(db, "y")
    oldest = anel_aws.function(ignore, "dynamodb:orders")
    latest = anel_aws.function(ignore, "dynamodb:orders", starting_position="LATEST")
    anel_aws.ring.nodes[0].stop()
    anel_aws.ring.nodes[0].start()  # It has no functions until `heal`.
    for key in "abc":
        put(db, key)
        db.delete_table(TableName="orders")
        aws.create_table(db, "orders", StreamSpecification=STREAM)
    put(db, "d")
    anel_aws.heal()
    anel_aws.settle()
    assert set("".join(batches(oldest))) == set("yabcd")
    assert sorted(batches(latest)) == list("abcd")


def test_what_expires_in_a_deleted_tables_stream_is_reported(anel_aws, db, sqs):
    failures = Queue(sqs, "failures")
    put(db, "abc")
    settings = {"batch_size": 1, "on_failure": "sqs:failures"}
    function = anel_aws.function(refuse("a"), "dynamodb:orders", **settings)
    wait_until(lambda: function.errors)
    db.delete_table(TableName="orders")
    with pytest.raises(NotReady, match="keeps failing"):
        anel_aws.settle()
    with warnings.catch_warnings(action="ignore"):  # In the end it waits for a new table.
        anel_aws.advance(86_400 + 1)
    wait_until(lambda: not owners(anel_aws))
    reports = [json.loads(each) for each in failures.bodies()]
    assert {each["requestContext"]["condition"] for each in reports} == {"RecordAgeExceeded"}
    sizes = {each["DDBStreamBatchInfo"]["batchSize"]: "payload" in each for each in reports}
    assert sizes == {1: True, 2: False}


@pytest.mark.parametrize(("is_deleted", "days"), [(False, 300), (True, 6)])
def test_what_expired_while_a_function_was_down_for_days_is_reported(
    anel_aws, db, sqs, is_deleted, days
):
    failures = Queue(sqs, "failures")
    function = anel_aws.function(ignore, "dynamodb:orders", on_failure="sqs:failures")
    put(db, "a")
    anel_aws.settle()
    anel_aws.ring.nodes[0].stop()
    anel_aws.ring.nodes[0].start()  # It has no functions until `heal`.
    put(db, "bc")
    if is_deleted:
        db.delete_table(TableName="orders")
        aws.create_table(db, "orders", StreamSpecification=STREAM)
    anel_aws.advance(days * 86_400)
    put(db, "d")
    anel_aws.heal()
    anel_aws.settle()
    assert batches(function) == ["a", "d"]
    (report,) = map(json.loads, failures.bodies())
    assert report["DDBStreamBatchInfo"]["batchSize"] == 2


def owners(anel_aws):
    return HttpClient(anel_aws.ring.nodes[0]).get("/functions")[0]["owners"]


def test_a_failed_batch_holds_back_its_shard_until_it_succeeds(anel_aws, db):
    put(db, "abc")
    poison = ["b"]

    def handle(*call):
        if poison[0] == "z":
            time.sleep(0.05)  # `settle` must not judge a retry under way by earlier failures.
        return refuse(poison[0])(*call)

    function = anel_aws.function(handle, "dynamodb:orders", batch_size=1)
    with pytest.raises(NotReady, match="keeps failing: ValueError: bad b") as caught:
        anel_aws.settle()
    assert isinstance(caught.value.__cause__, ValueError)
    assert set(batches(function)) == {"a", "b"}
    poison[0] = "z"
    anel_aws.settle()
    assert batches(function)[-2:] == ["b", "c"]


def test_a_partial_failure_is_retried_from_its_record_and_then_reported(anel_aws, db, sqs):
    """floci#3262: the checkpoint passed such a record. localstack#11262: no report was sent."""
    failures = Queue(sqs, "failures")
    put(db, "abc")
    settings = {"partial_failures": True, "retries": 1, "on_failure": "sqs:failures"}
    function = anel_aws.function(report("b"), "dynamodb:orders", **settings)
    anel_aws.settle()
    assert batches(function) == ["abc", "bc"]
    (message,) = map(json.loads, failures.bodies())
    assert message["requestContext"]["condition"] == "RetryAttemptsExhausted"
    assert message["requestContext"]["approximateInvokeCount"] == 2
    start = function.records[1]["dynamodb"]["SequenceNumber"]
    assert message["DDBStreamBatchInfo"]["startSequenceNumber"] == start
    assert keys(json.loads(message["payload"])) == "bc"


def test_reported_failures_count_only_where_the_settings_say_so(anel_aws, db):
    put(db, "ab")
    function = anel_aws.function(report("a"), "dynamodb:orders")
    anel_aws.settle()
    assert batches(function) == ["ab"]


@pytest.mark.parametrize("failures", [[{"itemIdentifier": "1"}], [{"id": "1"}], [None], "1"])
def test_a_malformed_report_fails_the_whole_batch(anel_aws, db, failures):
    put(db, "ab")
    function = anel_aws.function(
        lambda *_: {"batchItemFailures": failures},
        "dynamodb:orders",
        partial_failures=True,
        retries=1,
    )
    anel_aws.settle()
    assert batches(function) == ["ab", "ab"]


@pytest.mark.parametrize(
    ("response", "is_failure"),
    [
        (b"not JSON", True),
        (b"\xff", True),
        ('{"batchItemFailures": []}', True),
        ([{"itemIdentifier": "1"}], True),
        (False, True),
        (b'{"batchItemFailures": []}', False),
        (b"null", False),
        (b"", False),
        ("", False),
        ({"statusCode": 200}, False),
    ],
)
def test_an_unreadable_response_fails_only_where_reports_count(
    anel_aws, db, response, is_failure
):
    put(db, "a")
    source = "dynamodb:orders"
    reporting = anel_aws.function(lambda *_: response, source, partial_failures=True, retries=1)
    other = anel_aws.function(lambda *_: response, source, retries=1)
    anel_aws.settle()
    assert (batches(reporting), batches(other)) == (["a"] * (1 + is_failure), ["a"])


def test_failures_that_are_reported_as_bytes_stay_in_the_queue(anel_aws, sqs):
    queue = Queue(sqs, "jobs")
    queue.fill(["good", "bad"])

    def handler(event, context):
        bad = [
            {"itemIdentifier": r["messageId"]} for r in event["Records"] if r["body"] == "bad"
        ]
        return json.dumps({"batchItemFailures": bad}).encode()

    anel_aws.function(handler, "sqs:jobs", partial_failures=True)
    anel_aws.settle()
    assert queue.counts() == (0, 1, 0)


def test_a_call_that_fails_while_its_node_stops_is_no_failed_try(anel_aws, db):
    node, is_stopped = anel_aws.ring.nodes[0], threading.Event()

    def handler(event, context):
        if not is_stopped.is_set():
            anel_aws.ring.call(node.server.running.functions.drain)
            is_stopped.set()
            raise SystemExit

    function = anel_aws.function(handler, "dynamodb:orders", retries=0)
    put(db, "a")
    wait_until(lambda: is_stopped.is_set() and node.server.running.functions.has_drained)
    node.kill()
    anel_aws.heal()
    anel_aws.settle()
    assert batches(function) == ["a", "a"]


def test_log_records_have_the_request_id(anel_aws, db, caplog):
    def handler(event, context):
        logging.getLogger("app").warning(context.aws_request_id)

    anel_aws.function(handler, "dynamodb:orders")
    put(db, "a")
    anel_aws.settle()
    (record,) = [each for each in caplog.records if each.name == "app"]
    assert record.aws_request_id == record.message


def test_bisecting_gives_up_only_the_bad_record(anel_aws, db, sqs):
    failures = Queue(sqs, "failures")
    put(db, "abcd")
    settings = {"bisect": True, "retries": 0, "on_failure": "sqs:failures"}
    function = anel_aws.function(refuse("c"), "dynamodb:orders", **settings)
    anel_aws.settle()
    assert batches(function) == ["abcd", "ab", "cd", "c", "d"]
    assert [keys(json.loads(json.loads(body)["payload"])) for body in failures.bodies()] == [
        "c"
    ]


def test_nothing_is_discarded_until_the_queue_for_failures_has_it(anel_aws, db, sqs):
    put(db, "ab")
    settings = {"batch_size": 1, "retries": 0, "on_failure": "sqs:failures"}
    function = anel_aws.function(refuse("a"), "dynamodb:orders", **settings)
    with pytest.raises(NotReady, match="failures: it does not exist"):
        anel_aws.settle()
    failures = Queue(sqs, "failures")
    anel_aws.settle()
    assert (batches(function), len(failures.bodies())) == (["a", "b"], 1)


def test_a_failure_that_is_too_large_for_its_queue_is_reported(anel_aws, db, sqs):
    url = sqs.create_queue(QueueName="failures", Attributes={"MaximumMessageSize": "1024"})
    put(db, "a", text={"S": "x" * 2_000})
    anel_aws.function(refuse("a"), "dynamodb:orders", retries=0, on_failure="sqs:failures")
    with pytest.raises(NotReady, match=r"queue failures: .* shorter than 1024 bytes"):
        anel_aws.settle()
    sqs.set_queue_attributes(
        QueueUrl=url["QueueUrl"], Attributes={"MaximumMessageSize": "8192"}
    )
    anel_aws.settle()
    assert len(sqs.receive_message(QueueUrl=url["QueueUrl"])["Messages"]) == 1


def test_old_records_are_discarded_without_a_call(anel_aws, db, sqs):
    failures = Queue(sqs, "failures")
    put(db, "a")
    anel_aws.advance(7_200)
    put(db, "b")
    settings = {"record_age_s": 3_600, "on_failure": "sqs:failures"}
    function = anel_aws.function(ignore, "dynamodb:orders", **settings)
    anel_aws.settle()
    assert batches(function) == ["b"]
    assert "RecordAgeExceeded" in failures.bodies()[0]


def test_no_record_is_discarded_by_a_clock_that_the_ring_refuses(anel_aws, db, monkeypatch):
    # The record seems too old, but only until the ring answers this node again.
    verdicts = iter([True])
    monkeypatch.setattr(ShardPoller, "_is_too_old", lambda *_: next(verdicts, False))
    put(db, "a")
    function = anel_aws.function(ignore, "dynamodb:orders", record_age_s=3_600)
    anel_aws.settle()
    assert batches(function) == ["a"]


def test_a_window_gathers_a_batch_and_filters_look_into_bodies(anel_aws, sqs):
    queue = Queue(sqs, "jobs", VisibilityTimeout=600)
    odd = '{"body": {"odd": [true]}}'
    function = anel_aws.function(
        ignore, "sqs:jobs", batch_size=50, batch_window_s=300, filters=[odd]
    )
    queue.fill([json.dumps({"odd": bool(number % 2)}) for number in range(30)] + ["text"])
    assert function.events == []
    anel_aws.settle()
    assert [len(event["Records"]) for event in function.events] == [15]
    assert queue.counts() == (0, 0, 0)


def test_failed_messages_return_and_end_as_dead_letters(anel_aws, sqs):
    dead = Queue(sqs, "dead")
    queue = Queue(sqs, "jobs", RedrivePolicy=dead.as_dead_letter_queue(2))
    queue.fill(["good", "bad"])

    def handler(event, context):
        bad = [record for record in event["Records"] if record["body"] == "bad"]
        return {"batchItemFailures": [{"itemIdentifier": each["messageId"]} for each in bad]}

    function = anel_aws.function(handler, "sqs:jobs", partial_failures=True)
    anel_aws.settle()
    assert queue.counts() == (0, 1, 0)
    anel_aws.advance(31)
    anel_aws.advance(31)
    assert [record["body"] for record in function.records] == ["good", "bad", "bad"]
    assert dead.bodies() == ["bad"]


def test_a_fifo_group_waits_for_its_failed_message(anel_aws, sqs):
    queue = Queue(sqs, "jobs", fifo=True)
    queue.fill(["1", "2"], MessageGroupId="g")
    outcomes = iter([0, 1, 1])
    function = anel_aws.function(
        lambda *_: 1 / next(outcomes), "sqs:jobs.fifo", batch_size=1, concurrency=4
    )
    anel_aws.settle()
    anel_aws.advance(31)
    assert [record["body"] for record in function.records] == ["1", "1", "2"]
    assert [type(error) for error in function.errors] == [ZeroDivisionError]


@pytest.mark.anel_aws(nodes=3)
def test_settle_follows_a_chain_and_a_restart_goes_on_at_the_checkpoint(anel_aws, db, sqs):
    queue = Queue(sqs, "jobs")
    anel_aws.function(lambda event, _: queue.fill(keys(event)), "dynamodb:orders")
    last = anel_aws.function(ignore, "sqs:jobs")
    for key in "ab":
        put(db, key)
        anel_aws.settle()
        anel_aws.ring.nodes[0].kill()
        anel_aws.heal()
    anel_aws.settle()
    assert [record["body"] for record in last.records] == ["a", "b"]


@pytest.mark.parametrize(
    ("source", "settings", "message"),
    [
        ("orders", {}, "source is 'orders'; accepted: dynamodb:TABLE"),
        ("sqs:q", {"batchsize": 1}, "did you mean batch_size"),
        (
            "sqs:q",
            {"batch_size": 0},
            "functions.ignore.batch_size: expected a whole number >= 1",
        ),
        ("sqs:q", {"retries": 1}, "does not apply to a queue"),
        ("sqs:q", {"filters": ['{"body": 1}']}, "functions.ignore.filters: "),
        ("dynamodb:orders", {"starting_position": "NOW"}, "TRIM_HORIZON, LATEST"),
    ],
)
def test_wrong_settings_are_named(anel_aws, source, settings, message):
    with pytest.raises(ConfigurationError, match=message):
        anel_aws.function(ignore, source, **settings)


def test_the_console_shows_a_function_and_its_last_error(anel_aws, db):
    anel_aws.function(refuse("a"), "dynamodb:orders", name="f")
    put(db, "a")
    http = HttpClient(anel_aws.ring.nodes[0])
    facts = wait_until(
        lambda: (
            "Last error" in (found := dict(http.get("/data", path=["functions", "f"])["facts"]))
            and found
        )
    )
    assert "bad a" in facts["Last error"]
    assert [row["path"] for row in http.get("/data", path="functions")["rows"]] == [
        ["functions", "f"]
    ]


def test_a_function_says_how_many_records_expired_unread_and_goes_on(anel_aws, db):
    def fail_for_b(event, context):
        if keys(event) == "b" and not may_go_on.is_set():
            raise ValueError("not yet")

    may_go_on = threading.Event()
    function = anel_aws.function(fail_for_b, "dynamodb:orders", batch_size=1)
    put(db, "abcd")
    wait_until(lambda: function.errors)
    for seconds, key in ((12 * 3_600, "e"), (12 * 3_600 + 1, "f")):
        with pytest.raises(NotReady, match="keeps failing"):
            anel_aws.advance(seconds)
        put(db, key)
    may_go_on.set()
    wait_until(lambda: batches(function)[-2:] == ["e", "f"])
    (report,) = HttpClient(anel_aws.ring.nodes[0]).get("/functions")
    assert report["discarded"] == 2
