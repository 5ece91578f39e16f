"""SNS through boto3, and its filter policies by themselves."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from itertools import count

import pytest
from msgspec.structs import replace

from anel.doors.aws.errors import AwsError
from anel.doors.aws.sns import filters, ordering
from anel.doors.aws.sqs import ordered
from anel.doors.aws.sqs.broker import Broker
from anel.doors.aws.sqs.commands import Confirm, Purge, Send
from anel.errors import NoSpace, Overloaded
from anel.notices import Notice
from anel.testing import cluster
from tests.kit import aws
from tests.kit.aws import refused
from tests.kit.notices import noticed
from tests.kit.queues import Queue

_numbers = count()


@pytest.fixture(scope="module")
def sns(local):
    with closing(aws.connect(local.ring.nodes[1].url("aws"), "sns")) as client:
        yield client


@pytest.fixture
def topic(sns):
    return sns.create_topic(Name=f"topic{next(_numbers)}")["TopicArn"]


def subscribe(sns, topic, queue, **attributes):
    answer = sns.subscribe(
        TopicArn=topic, Protocol="sqs", Endpoint=queue.arn, Attributes=attributes
    )
    return answer["SubscriptionArn"]


def test_a_raw_subscription_gets_the_bare_message_and_another_an_envelope(sns, sqs, topic):
    raw, wrapped = Queue(sqs), Queue(sqs)
    subscribe(sns, topic, raw, RawMessageDelivery="true")
    arn = subscribe(sns, topic, wrapped)
    attributes = {"a.b": {"DataType": "Binary", "BinaryValue": b"\0"}}
    sent = sns.publish(
        TopicArn=topic, Message="olá", Subject="hi", MessageAttributes=attributes
    )
    (bare,), (other,) = raw.receive(), wrapped.receive()
    assert (bare["Body"], bare["MessageAttributes"]) == ("olá", attributes)
    assert "MessageAttributes" not in other
    envelope = json.loads(other["Body"])
    assert envelope.pop("Timestamp").endswith("Z")
    assert envelope == {
        "UnsubscribeURL": f"{sns.meta.endpoint_url}/?Action=Unsubscribe&SubscriptionArn={arn}",
        "Type": "Notification",
        "MessageId": sent["MessageId"],
        "TopicArn": topic,
        "Subject": "hi",
        "Message": "olá",
        "MessageAttributes": {"a.b": {"Type": "Binary", "Value": "AA=="}},
    }


def test_filters_choose_among_the_entries_of_a_batch(sns, sqs, topic):
    by_attribute, by_body = Queue(sqs), Queue(sqs)
    raw = {"RawMessageDelivery": "true"}
    subscribe(sns, topic, by_attribute, **raw, FilterPolicy='{"n": [{"numeric": [">", 1]}]}')
    policy = {"FilterPolicy": '{"a": {"b": [1]}}', "FilterPolicyScope": "MessageBody"}
    subscribe(sns, topic, by_body, **raw, **policy)
    bodies = {"1": '{"a": {"b": 1}}', "2": "plain", "3": ""}
    entries = [
        {
            "Id": n,
            "Message": body,
            "MessageAttributes": {"n": {"DataType": "Number", "StringValue": n}},
        }
        for n, body in bodies.items()
    ]
    answer = sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)
    assert [entry["Id"] for entry in answer["Successful"]] == ["1", "2"]
    assert [(entry["Id"], entry["SenderFault"]) for entry in answer["Failed"]] == [("3", True)]
    assert (by_attribute.bodies(), by_body.bodies()) == (["plain"], [bodies["1"]])


def test_a_fifo_topic_keeps_order_and_drops_duplicates(sns, sqs):
    attributes = {"FifoTopic": "true", "ContentBasedDeduplication": "true"}
    topic = sns.create_topic(Name="ordered.fifo", Attributes=attributes)["TopicArn"]
    queues = [Queue(sqs, fifo=True), Queue(sqs)]
    for queue in queues:
        subscribe(sns, topic, queue, RawMessageDelivery="true")
    for body in "abac":
        sns.publish(TopicArn=topic, Message=body, MessageGroupId="g")
    assert [queue.bodies() for queue in queues] == [list("abc")] * 2
    with refused("MessageGroupId", "InvalidParameter"):
        sns.publish(TopicArn=topic, Message="x")


def fifo_topic(sns):
    attributes = {"FifoTopic": "true", "ContentBasedDeduplication": "true"}
    return sns.create_topic(Name=f"topic{next(_numbers)}.fifo", Attributes=attributes)[
        "TopicArn"
    ]


def drain(queue):
    bodies = []
    while messages := queue.receive():
        bodies += (each["Body"] for each in messages)
        entries = [
            {"Id": str(n), "ReceiptHandle": each["ReceiptHandle"]}
            for n, each in enumerate(messages)
        ]
        queue.call("delete_message_batch", Entries=entries)
    return bodies


def test_a_fifo_topic_answers_a_duplicate_as_it_did_the_first(sns, sqs):
    topic, queue = fifo_topic(sns), Queue(sqs, fifo=True)
    subscribe(sns, topic, queue)
    attributes = {"a": {"DataType": "String", "StringValue": "b"}}
    request = {"TopicArn": topic, "Message": "m", "MessageAttributes": attributes}
    answers = [sns.publish(**request, MessageGroupId=group) for group in "ab"]
    (envelope,) = map(json.loads, queue.bodies())
    assert len({(it["MessageId"], it["SequenceNumber"]) for it in (*answers, envelope)}) == 1
    assert envelope["MessageAttributes"] == {"a": {"Type": "String", "Value": "b"}}


def test_a_message_that_no_filter_passes_uses_up_its_deduplication_id(sns, sqs):
    topic, queue = fifo_topic(sns), Queue(sqs, fifo=True)
    policy = {"FilterPolicy": '{"colour": ["red"]}', "FilterPolicyScope": "MessageBody"}
    subscribe(sns, topic, queue, RawMessageDelivery="true", **policy)
    publish = partial(sns.publish, TopicArn=topic, MessageGroupId="g")
    publish(Message='{"colour": "blue"}', MessageDeduplicationId="1")
    publish(Message='{"colour": "red", "n": 1}', MessageDeduplicationId="1")
    publish(Message='{"colour": "red", "n": 2}', MessageDeduplicationId="2")
    assert drain(queue) == ['{"colour": "red", "n": 2}']


def test_a_failing_queue_fails_only_its_own_messages_and_then_catches_up(sns, sqs, monkeypatch):
    monkeypatch.setattr(ordered, "SQS_SLICE_MESSAGES", 4)
    topic, run = fifo_topic(sns), Broker.run
    well, full = Queue(sqs, fifo=True), Queue(sqs, fifo=True)
    subscribe(sns, topic, well, RawMessageDelivery="true")
    policy = {"FilterPolicy": '{"all": [true]}', "FilterPolicyScope": "MessageBody"}
    subscribe(sns, topic, full, RawMessageDelivery="true", **policy)
    bodies = [json.dumps({"all": n != 2, "n": n}) for n in range(11)]
    publish = partial(sns.publish, TopicArn=topic, MessageGroupId="g")

    async def run_unless_full(broker, name, command, *rest):
        if name == full.name:
            raise NoSpace("nothing was done")
        return await run(broker, name, command, *rest)

    with monkeypatch.context() as patch:
        patch.setattr(Broker, "run", run_unless_full)
        for body in bodies[:-1]:
            if json.loads(body)["all"]:
                with refused("some queues may have it", "InternalServerError"):
                    publish(Message=body)
            else:
                publish(Message=body)
    publish(Message=bodies[-1])
    publish(Message=bodies[0])
    assert (drain(well), drain(full)) == (bodies, bodies[:2] + bodies[3:])


def test_a_deduplication_id_counts_that_only_the_queue_of_an_upgraded_folder_has(
    sns, sqs, monkeypatch
):
    topic, queue, run = fifo_topic(sns), Queue(sqs, fifo=True), Broker.run
    subscribe(sns, topic, queue, RawMessageDelivery="true")

    async def run_without_places(broker, name, command, *rest):
        if name == queue.name and isinstance(command, Send):
            command = Send([replace(each, place=None) for each in command.entries])
        return await run(broker, name, command, *rest)

    with monkeypatch.context() as patch:
        patch.setattr(Broker, "run", run_without_places)
        patch.setattr(ordering, "OF_TOPICS", ":sns:elsewhere:")
        sns.publish(TopicArn=topic, Message="a", MessageGroupId="g")
    for body in "ab":
        sns.publish(TopicArn=topic, Message=body, MessageGroupId="g")
    assert queue.bodies() == ["a", "b"]


def test_a_message_that_has_expired_while_it_was_relayed_is_not_acknowledged(sns, monkeypatch):
    topic, run = fifo_topic(sns), Broker.run

    async def run_six_minutes_later(broker, name, command, *rest):
        if isinstance(command, Confirm):
            command = replace(command, expiry_ms=command.expiry_ms - 360_000)
        return await run(broker, name, command, *rest)

    monkeypatch.setattr(Broker, "run", run_six_minutes_later)
    with refused("MessageExpired", "InternalServerError"):
        sns.publish(TopicArn=topic, Message="m", MessageGroupId="g")


def test_a_relay_that_has_paused_for_long_delivers_no_second_copy(monkeypatch):
    relays, run = [], Broker.run

    async def keep_or_repeat(broker, name, command, *rest):
        if name == queue.name and isinstance(command, Send):
            relays.append(command)
            command = relays[0]
        return await run(broker, name, command, *rest)

    with (
        cluster(1, store="memory") as ring,
        closing(aws.connect(ring.nodes[0].url("aws"), "sns")) as sns,
        closing(aws.connect(ring.nodes[0].url("aws"), "sqs")) as sqs,
    ):
        topic, queue, dead = fifo_topic(sns), Queue(sqs, fifo=True), Queue(sqs, fifo=True)
        policy = json.dumps({"deadLetterTargetArn": dead.arn})
        subscribe(sns, topic, queue, RawMessageDelivery="true", RedrivePolicy=policy)
        monkeypatch.setattr(Broker, "run", keep_or_repeat)
        sns.publish(TopicArn=topic, Message="a", MessageGroupId="g")
        ring.skew(0, 660_000)
        with refused("some queues may have it", "InternalServerError"):
            sns.publish(TopicArn=topic, Message="b", MessageGroupId="g")
        assert (drain(queue), drain(dead)) == (["a"], [])


def test_a_fifo_topic_goes_on_beside_a_deleted_queue(sns, sqs):
    topic = fifo_topic(sns)
    kept, dead, *gone = (Queue(sqs, fifo=True) for _ in range(4))
    raw = {"RawMessageDelivery": "true"}
    subscribe(sns, topic, kept, **raw)
    policy = json.dumps({"deadLetterTargetArn": dead.arn})
    subscribe(sns, topic, gone[0], **raw, RedrivePolicy=policy)
    subscribe(sns, topic, gone[1], **raw)
    for queue in gone:
        queue.call("delete_queue")
    for body in "abc":
        sns.publish(TopicArn=topic, Message=body, MessageGroupId="g")
    assert [kept.bodies(), dead.bodies()] == [list("abc")] * 2


def test_a_fifo_topics_own_queue_is_hidden_and_goes_with_the_topic(sns, sqs, monkeypatch):
    topic, run, replies = fifo_topic(sns), Broker.run, []

    async def recording(broker, name, command, *rest):
        replies.append((name, command, await run(broker, name, command, *rest)))
        return replies[-1][2]

    monkeypatch.setattr(Broker, "run", recording)
    sns.publish(TopicArn=topic, Message="m", MessageGroupId="g")
    (hidden,) = {name for name, _, _ in replies}
    assert not any(hidden in url for url in sqs.list_queues().get("QueueUrls", ()))
    with refused(code="AWS.SimpleQueueService.NonExistentQueue"):
        sqs.receive_message(QueueUrl=hidden)
    sns.delete_topic(TopicArn=topic)
    purges = [
        (name, it.refusal) for name, what, it in replies if what == Purge(deletes_queue=True)
    ]
    assert purges == [(hidden, None)]


def test_what_a_queue_cannot_take_goes_to_the_dead_letter_queue(sns, sqs, topic):
    gone, small, dead = Queue(sqs), Queue(sqs, MaximumMessageSize=1024), Queue(sqs)
    policy = json.dumps({"deadLetterTargetArn": dead.arn})
    for queue in (gone, small):
        subscribe(sns, topic, queue, RedrivePolicy=policy)
    gone.call("delete_queue")
    sns.publish(TopicArn=topic, Message="x" * 2000)
    assert (small.counts()[0], dead.counts()[0]) == (0, 2)


def test_the_life_of_a_topic(sns, sqs, topic):
    queues = [Queue(sqs) for _ in range(4)]
    with ThreadPoolExecutor(4) as threads:  # No concurrent change may be lost.
        arns = list(threads.map(lambda queue: subscribe(sns, topic, queue), queues))
    assert subscribe(sns, topic, queues[0]) == arns[0]
    sns.unsubscribe(SubscriptionArn=arns.pop())
    listed = sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]
    assert {each["SubscriptionArn"] for each in listed} == set(arns)
    assert all(each in sns.list_subscriptions()["Subscriptions"] for each in listed)
    sns.set_subscription_attributes(
        SubscriptionArn=arns[0], AttributeName="RawMessageDelivery", AttributeValue="True"
    )
    found = sns.get_subscription_attributes(SubscriptionArn=arns[0])["Attributes"]
    assert found["RawMessageDelivery"] == "true"
    sns.tag_resource(ResourceArn=topic, Tags=[{"Key": key, "Value": "<&>"} for key in "ab"])
    sns.untag_resource(ResourceArn=topic, TagKeys=["a"])
    assert sns.list_tags_for_resource(ResourceArn=topic)["Tags"] == [
        {"Key": "b", "Value": "<&>"}
    ]
    sns.delete_topic(TopicArn=topic)
    assert {"TopicArn": topic} not in sns.list_topics()["Topics"]
    with pytest.raises(sns.exceptions.NotFoundException):
        sns.publish(TopicArn=topic, Message="x")


def test_topics_are_listed_in_pages(sns):
    made = [sns.create_topic(Name=f"many{number:03}")["TopicArn"] for number in range(140)]
    pages = list(sns.get_paginator("list_topics").paginate())
    listed = [each["TopicArn"] for page in pages for each in page["Topics"]]
    assert (len(pages), [arn for arn in listed if "many" in arn]) == (2, made)


def test_a_policy_with_a_repeated_key_is_refused(sns, sqs, topic):
    statements = '{"Statement": [{"Effect": "Deny", "Effect": "Allow"}]}'
    sources = '{"redrivePermission": "denyAll", "redrivePermission": "allowAll"}'
    with refused("'Effect' twice", "InvalidParameter"):
        sns.set_topic_attributes(
            TopicArn=topic, AttributeName="Policy", AttributeValue=statements
        )
    for attribute in ({"Policy": statements}, {"RedriveAllowPolicy": sources}):
        with refused("twice", "InvalidAttributeValue"):
            Queue(sqs, **attribute)


def test_bad_input_and_what_is_not_built_are_refused(sns, sqs, topic):
    with refused("'email' is not supported", "InvalidParameter"):
        sns.subscribe(TopicArn=topic, Protocol="email", Endpoint="ana@example.com")
    with refused("FilterPolicy", "InvalidParameter"):
        subscribe(sns, topic, Queue(sqs), FilterPolicy='{"a": {"b": [1]}}')
    with refused("ArchivePolicy", "InvalidParameter"):
        sns.create_topic(Name="archived", Attributes={"ArchivePolicy": "{}"})
    with refused("too long", "InvalidParameter"):
        sns.publish(TopicArn=topic, Message="x" * (256 * 1024 + 1))
    with refused(code="EmptyBatchRequest"):
        sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=[])
    with refused("ListPlatformApplications", "InvalidAction"):
        sns.list_platform_applications()
    assert sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"] == []


def test_a_topic_chooses_how_long_its_messages_may_be(sns, sqs, topic):
    queue, long = Queue(sqs), "x" * 2**20
    subscribe(sns, topic, queue, RawMessageDelivery="true")
    resize = partial(
        sns.set_topic_attributes, TopicArn=topic, AttributeName="MaximumMessageSize"
    )
    with refused("Message too long", "InvalidParameter"):
        sns.publish(TopicArn=topic, Message=long)
    with refused("must be from 1024", "InvalidParameter"):
        resize(AttributeValue=str(2**20 + 1))
    resize(AttributeValue=str(2**20))
    sns.publish(TopicArn=topic, Message=long)
    assert [message["Body"] for message in queue.receive()] == [long]


def test_a_message_without_attributes_passes_no_filter_on_attributes(sns, sqs, topic):
    queue = Queue(sqs)
    policy = json.dumps({"a": [{"exists": False}]})
    subscribe(sns, topic, queue, RawMessageDelivery="true", FilterPolicy=policy)
    other = {"b": {"DataType": "String", "StringValue": "b"}}
    sns.publish(TopicArn=topic, Message="none")
    sns.publish(TopicArn=topic, Message="other", MessageAttributes=other)
    assert [message["Body"] for message in queue.receive(10)] == ["other"]


def test_a_publish_that_reached_some_queues_does_not_say_that_nothing_was_done(
    sns, sqs, topic, monkeypatch
):
    busy, run = Queue(sqs), Broker.run
    for queue in (busy, Queue(sqs)):
        subscribe(sns, topic, queue)

    async def run_unless_busy(broker, name, command, *rest):
        if busy.arn.endswith(f":{name}"):
            raise Overloaded("nothing was done")
        return await run(broker, name, command, *rest)

    monkeypatch.setattr(Broker, "run", run_unless_busy)
    with refused("some queues may have it", "InternalServerError"):
        sns.publish(TopicArn=topic, Message="m")


def holds(policy, document):
    return filters.matches(filters.parse(json.dumps(policy), is_for_body=True), document)


@pytest.mark.parametrize(
    ("condition", "wanted", "unwanted"),
    [
        ("a", ["b", "a"], "A"),
        (1, 1.0, True),
        (None, None, "null"),
        ({"prefix": "ab"}, "abc", "cab"),
        ({"suffix": "ab"}, "cab", 1),
        ({"equals-ignore-case": "aB"}, "Ab", "abc"),
        ({"wildcard": "a*b*ba"}, "abba", "aba"),
        ({"wildcard": r"a\**"}, "a*b", "ab"),
        ({"wildcard": r"a\\*"}, r"a\b", "a*"),
        ({"wildcard": r"a\b*"}, r"a\bc", "abc"),
        ("a", ["b", [[], ["a"]]], [["b"], []]),
        ({"cidr": "10.0.0.0/24"}, "10.0.0.9", "10.0.1.9"),
        ({"numeric": [">", 0, "<=", 5]}, 5, "5"),
        ({"anything-but": ["a", 1]}, ["a", "b"], 1),
        ({"anything-but": {"prefix": "a"}}, "ba", "ab"),
        ({"exists": True}, "", {"nested": 1}),
    ],
)
def test_each_condition_of_a_filter(condition, wanted, unwanted):
    documents = ({"k": wanted}, {"k": unwanted}, {})
    assert [holds({"k": [condition]}, each) for each in documents] == [True, False, False]


def test_all_keys_of_a_filter_must_match_and_one_alternative():
    policy = {"a": [1], "$or": [{"b": [{"exists": False}]}, {"c": {"d": [2]}}]}
    assert holds(policy, {"a": 1})
    assert holds(policy, {"a": 1, "b": 0, "c": [{"d": 1}, {"d": 2}]})
    assert not holds(policy, {"a": 1, "b": 0})
    assert not holds(policy, {})


def spellings(leaf):
    """Return the four ways to put a value under the path a.b.c."""
    return [
        {"a": {"b": {"c": leaf}}},
        {"a.b": {"c": leaf}},
        {"a": {"b.c": leaf}},
        {"a.b.c": leaf},
    ]


def test_dots_and_nesting_are_one_path_in_a_filter_and_in_a_body():
    for policy, absent in zip(spellings([1]), spellings([{"exists": False}]), strict=True):
        assert all(holds(policy, each) and not holds(absent, each) for each in spellings(1))
        assert not any(holds(policy, each) for each in spellings(2))
        assert holds(absent, {"a": {"b": 1}, "a.c": 1})


@pytest.mark.parametrize("dots", [17, 63, 5_000])
def test_a_path_may_have_any_number_of_dots(dots):
    path = "a." * dots + "b"
    assert holds({path: [1]}, {path: 1})
    assert holds({path: [1]}, {"a": {"a.a": {path[6:]: 1}}})
    assert not holds({path: [1]}, {path: 2})


def test_a_path_that_is_spelled_in_two_ways_has_all_its_keys_and_values():
    policy = {"a.b.c": [1], "a": {"b": {"c": [2], "d": [3]}}}
    assert holds(policy, {"a": {"b": {"c": 1}}, "a.b": {"d": 3}, "a.b.c": 2})
    assert not holds(policy, {"a.b": {"c": 1, "d": 3}})
    assert not holds(policy, {"a.b": {"c": 2, "d": 3}})


def test_the_keys_under_one_path_must_match_one_element_of_an_array():
    policy = {"lines.kind": ["book"], "lines.count": [2]}
    assert holds(policy, {"lines": [1, [{"kind": "book", "count": 2}]]})
    assert not holds(policy, {"lines": [{"kind": "book"}, {"count": 2}]})


def test_only_a_whole_key_is_the_operator_or():
    assert holds({"a.$or": ["x"]}, {"a.$or": "x"})
    assert not holds({"a.$or": ["x"]}, {"a.$or": "y"})


def test_each_spelling_of_a_path_has_an_or_of_its_own():
    def either(*keys):
        return {"$or": [{key: [1]} for key in keys]}

    policy = {"a.b": either("p", "q"), "a": {"b": either("x", "y")}}
    assert holds(policy, {"a": {"b": {"p": 1, "y": 1}}})
    assert not holds(policy, {"a": {"b": {"p": 1}}})


def test_a_dot_in_a_filter_on_attributes_is_part_of_the_name():
    policy = filters.parse('{"a.b": [1]}', is_for_body=False)
    assert filters.matches(policy, {"a.b": 1})
    assert not filters.matches(policy, {"a": {"b": 1}})


@pytest.mark.parametrize(
    "policy",
    [
        [],
        {"a": 1},
        {"a": []},
        {"a": [[1]]},
        {"a": [{"like": "x"}]},
        {"a": [{"numeric": [[], 1]}]},
        {"a": [0] * 151},
    ],
)
def test_an_invalid_filter_is_refused(policy):
    with pytest.raises(AwsError, match="FilterPolicy"):
        holds(policy, {})


@pytest.mark.parametrize(
    ("policy", "document"),
    [
        ({"a": [1, 2, 3]}, {"a": [0] * 10_000}),
        ({"a": [1]}, {"a": [[[]]] * 15_000}),
        ({"a.b": [1]}, {"a": [[{}] * 200] * 200}),
        ({"a." + "b" * 100_000: [1]}, {"a": [{}] * 200}),
    ],
    ids=["long", "empty", "nested", "long key"],
)
def test_the_work_of_a_filter_is_bounded(policy, document):
    with pytest.raises(AwsError, match="too long"):
        holds(policy, document)


def test_a_data_protection_policy_is_stored_with_a_notice(local, sns):
    policy = '{"Name": "private", "Statement": []}'
    with noticed(local.ring) as given:
        arn = sns.create_topic(Name="guarded", DataProtectionPolicy=policy)["TopicArn"]
    assert given == {Notice.AWS_UNENFORCED_SETTING}
    assert sns.get_data_protection_policy(ResourceArn=arn)["DataProtectionPolicy"] == policy
    assert "DataProtectionPolicy" not in sns.get_topic_attributes(TopicArn=arn)["Attributes"]
    sns.put_data_protection_policy(ResourceArn=arn, DataProtectionPolicy="")
    assert "DataProtectionPolicy" not in sns.get_data_protection_policy(ResourceArn=arn)
    sns.create_topic(Name="guarded", DataProtectionPolicy=policy)
    sns.create_topic(Name="guarded")
    assert sns.get_data_protection_policy(ResourceArn=arn)["DataProtectionPolicy"] == policy
