"""The fixture `anel_kafka`: its faults and its clock, and topics as a source of functions."""

import json
from base64 import b64decode
from contextlib import closing

import pytest
from confluent_kafka import Producer
from kafka import KafkaProducer
from kafka.errors import MessageSizeTooLargeError

from anel.doors.kafka.apis.topics import CREATE_PARTITIONS
from anel.doors.kafka.logs import batches, records
from anel.doors.kafka.logs.validation import Validator
from tests.kit import aws
from tests.kit.http import HttpClient
from tests.kit.kafka import Wire
from tests.kit.queues import Queue
from tests.process.kit.waiting import wait_until

TIMEOUT_S = 60


@pytest.fixture
def producer(anel_kafka):
    servers = anel_kafka.bootstrap_servers
    # With idempotence, kafka-python sends nothing more after its first refused batch.
    with closing(KafkaProducer(bootstrap_servers=servers, enable_idempotence=False)) as client:
        yield client


@pytest.fixture
def wire(anel_kafka):
    with Wire(anel_kafka.ring.nodes[0].address("kafka")) as connection:
        yield connection


@pytest.fixture
def unchecked(monkeypatch):
    """Records are stored unread, as with `check_records = false`."""

    async def check(self, header, *_):
        return header.max_timestamp

    monkeypatch.setattr(Validator, "check", check)


def values(anel_kafka, topic="orders"):
    return [record.value for record in anel_kafka.records(topic)]


def handled(function):
    return [b64decode(record["value"]) for record in function.records]


def ignore(event, context):
    pass


@pytest.mark.parametrize("after", [False, True])
def test_an_idempotent_producer_gets_through_timeouts_in_order(anel_kafka, after):
    fault = anel_kafka.fail("Produce", times=2, after=after)
    settings = {"enable.idempotence": True, "batch.num.messages": 1, "linger.ms": 0}
    producer = Producer({"bootstrap.servers": anel_kafka.bootstrap_servers, **settings})
    sent = [b"%d" % number for number in range(6)]
    for value in sent:
        producer.produce(
            anel_kafka.create_topic("orders") if value == b"0" else "orders", value
        )
    assert producer.flush(TIMEOUT_S) == 0
    assert (values(anel_kafka), fault.met) == (sent, 2)


def test_a_chosen_error_reaches_the_client_until_the_ring_is_healed(anel_kafka, producer):
    anel_kafka.fail("Produce", "MESSAGE_TOO_LARGE", times=None)
    with pytest.raises(MessageSizeTooLargeError):
        producer.send("orders", b"1").get(TIMEOUT_S)
    anel_kafka.heal()
    producer.send("orders", b"2", b"k", headers=[("h", b"v")]).get(TIMEOUT_S)
    (record,) = anel_kafka.records("orders")
    assert (record.key, record.value, record.headers) == (b"k", b"2", [("h", b"v")])


def test_advance_ends_the_retention(anel_kafka, producer):
    anel_kafka.create_topic("orders", settings={"retention.ms": 60_000})
    producer.send("orders", b"1").get(TIMEOUT_S)
    assert values(anel_kafka) == [b"1"]
    anel_kafka.advance(3_600)
    assert values(anel_kafka) == []


def test_wrong_arguments_are_named(anel_kafka):
    anel_kafka.create_topic("orders")
    for call, message in [
        (lambda: anel_kafka.create_topic("orders"), "already exists"),
        (lambda: anel_kafka.create_topic("a b"), "invalid topic name"),
        (lambda: anel_kafka.create_topic("t", settings={"retention": 1}), "retention"),
        (lambda: anel_kafka.records("missing"), "no topic 'missing'"),
        (lambda: anel_kafka.fail("Send"), "unknown API 'Send'"),
        (lambda: anel_kafka.fail("Fetch", "OOPS"), "unknown error 'OOPS'"),
    ]:
        with pytest.raises(ValueError, match=message):
            call()


def test_a_function_gets_lambdas_event_without_being_asked(anel_kafka, producer):
    function = anel_kafka.function(ignore, "kafka:orders")
    anel_kafka.create_topic("orders", 2)
    headers = [("trace", b"\x01\xff")]
    sent = producer.send(
        "orders", b"hi", headers=headers, partition=1, timestamp_ms=1_900 * 10**6
    )
    sent.get(TIMEOUT_S)
    assert wait_until(lambda: function.events) == [
        {
            "eventSource": "SelfManagedKafka",
            "bootstrapServers": anel_kafka.bootstrap_servers,
            "records": {
                "orders-1": [
                    {
                        "topic": "orders",
                        "partition": 1,
                        "offset": 0,
                        "timestamp": 1_900 * 10**6,
                        "timestampType": "CREATE_TIME",
                        "value": "aGk=",
                        "headers": [{"trace": [1, 255]}],
                    }
                ]
            },
        }
    ]


def test_a_producers_batch_is_split_and_filtered_and_deleted_records_are_passed(
    anel_kafka, wire
):
    wire.create("orders", retention_ms=-1)
    wire.append("orders", *(b'{"n": %d}' % number for number in range(9)), attributes=1)
    wire.delete_records("orders", 2)
    small = {"value": {"n": [{"numeric": ["<", 7]}]}}
    function = anel_kafka.function(ignore, "kafka:orders", batch_size=2, filters=[small])
    late = anel_kafka.function(ignore, "kafka:orders", starting_position="LATEST")
    wire.append("orders", b"text")
    anel_kafka.settle()
    assert [json.loads(value)["n"] for value in handled(function)] == [2, 3, 4, 5, 6]
    assert (len(function.events), handled(late)) == (3, [b"text"])


@pytest.mark.usefixtures("unchecked")
def test_a_record_with_damaged_headers_makes_a_function_skip_no_other(anel_kafka, wire):
    sent = [records.Record(number, 1_000, None, b"%d" % number) for number in range(8)]
    sent[3] = sent[3]._replace(headers=b"\2")  # It announces one header, and has none.
    wire.create("orders", retention_ms=-1)
    wire.produce("orders", records.pack(batches.Header(last_offset_delta=7), sent))
    function = anel_kafka.function(ignore, "kafka:orders", batch_size=2)
    http = HttpClient(anel_kafka.ring.nodes[0])
    wait_until(lambda: http.get("/functions")[0]["errors"] > 1 or handled(function)[2:])
    assert handled(function) == [b"0", b"1"]


@pytest.mark.usefixtures("unchecked")
def test_records_with_one_offset_do_not_call_a_function_for_ever(anel_kafka, wire):
    sent = [records.Record(0, 1_000, None, b"same offset")] * 3
    wire.create("orders", retention_ms=-1)
    wire.produce("orders", records.pack(batches.Header(last_offset_delta=2), sent))
    function = anel_kafka.function(ignore, "kafka:orders", batch_size=2)
    http = HttpClient(anel_kafka.ring.nodes[0])
    wait_until(lambda: http.get("/functions")[0]["errors"] or function.events[5:])
    assert len(function.events) == 0
    wire.delete_records("orders", 3)
    wire.append("orders", b"next")
    assert wait_until(lambda: handled(function)) == [b"next"]


@pytest.mark.usefixtures("unchecked")
@pytest.mark.parametrize("before", [[], [b"first"]])
def test_records_that_go_before_a_function_has_read_them_are_reported(anel_kafka, wire, before):
    wire.create("orders", retention_ms=-1)
    for value in before:
        wire.append("orders", value)
    with closing(aws.connect(anel_kafka.ring.nodes[0].url("aws"), "sqs")) as sqs:
        failures = Queue(sqs, "failures")
        function = anel_kafka.function(
            ignore, "kafka:orders", retries=1, on_failure="sqs:failures"
        )
        anel_kafka.settle()
        stuck = [records.Record(0, 1_000, None, b"same offset")] * 3
        wire.produce("orders", records.pack(batches.Header(last_offset_delta=2), stuck))
        wire.delete_records("orders", len(before) + 3)
        wire.append("orders", b"next")
        wait_until(lambda: handled(function) == [*before, b"next"])
        (report,) = map(json.loads, failures.bodies())
    (span,) = report["KafkaBatchInfo"]["recordsInfo"]
    assert (span["firstRecordOffset"], span["lastRecordOffset"]) == (
        len(before),
        len(before) + 2,
    )
    assert HttpClient(anel_kafka.ring.nodes[0]).get("/functions")[0]["discarded"] == 3


def test_latest_skips_nothing_of_a_partition_that_is_added_later(anel_kafka, wire):
    wire.create("orders", retention_ms=-1)
    wire.append("orders", b"before")
    function = anel_kafka.function(ignore, "kafka:orders", starting_position="LATEST")
    node = anel_kafka.ring.nodes[0]
    node.stop()
    node.start()  # It has no functions until `heal`.
    with Wire(node.address("kafka")) as again:
        again.ask(CREATE_PARTITIONS, topics=[{"name": "orders", "count": 2}])
        again.append("orders", b"first", index=1)
    anel_kafka.heal()
    anel_kafka.settle()
    assert handled(function) == [b"first"]


def test_a_function_sees_only_committed_transactions(anel_kafka):
    anel_kafka.create_topic("orders")
    function = anel_kafka.function(ignore, "kafka:orders")
    producer = Producer(
        {"bootstrap.servers": anel_kafka.bootstrap_servers, "transactional.id": "t"}
    )
    producer.init_transactions(TIMEOUT_S)
    for value, end in (
        (b"no", producer.abort_transaction),
        (b"yes", producer.commit_transaction),
    ):
        producer.begin_transaction()
        producer.produce("orders", value)
        producer.flush(TIMEOUT_S)
        anel_kafka.settle()
        assert handled(function) == []
        end(TIMEOUT_S)
    anel_kafka.settle()
    assert handled(function) == values(anel_kafka) == [b"yes"]


def test_a_partial_failure_names_partition_and_offset(anel_kafka, wire):
    wire.create("orders", retention_ms=-1)
    wire.append("orders", b"0", b"1", b"2")
    failure = {"itemIdentifier": {"partition": "orders-0", "offset": 1}}
    with closing(aws.connect(anel_kafka.ring.nodes[0].url("aws"), "sqs")) as sqs:
        failures = Queue(sqs, "failures")
        function = anel_kafka.function(
            lambda *_: {"batchItemFailures": [failure]},
            "kafka:orders",
            partial_failures=True,
            retries=1,
            on_failure="sqs:failures",
        )
        anel_kafka.settle()
        (message,) = map(json.loads, failures.bodies())
    assert handled(function) == [b"0", b"1", b"2", b"1", b"2"]
    assert message["KafkaBatchInfo"]["recordsInfo"][0]["firstRecordOffset"] == 1


def test_a_tables_topic_feeds_a_function_from_its_oldest_record(anel_kafka):
    with closing(aws.connect(anel_kafka.ring.nodes[0].url("aws"))) as db:
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
        aws.create_table(db, "orders", StreamSpecification=stream)
        for key in ("expired", "old"):
            anel_kafka.advance(20 * 3_600)
            db.put_item(TableName="orders", Item={"p": {"S": key}})
        anel_kafka.advance(5 * 3_600)
        function = anel_kafka.function(ignore, "kafka:table.dynamodb.orders")
        db.delete_item(TableName="orders", Key={"p": {"S": "old"}})
    anel_kafka.settle()
    assert [json.loads(value)["op"] for value in handled(function)] == ["c", "d"]
