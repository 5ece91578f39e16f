"""The guarantees of SQS and SNS hold for clients of different nodes."""

import asyncio
import json
from collections import defaultdict
from itertools import pairwise

import pytest

from tests.simulation.guarantees.aws import Client, Queue, by_group, codes, outcome, pages
from tests.simulation.guarantees.ring import meanwhile, together, until

pytestmark = pytest.mark.sim

_PROMPT_S, _SWEPT_S = 0.25, 1.25  # The bounds of docs/reference/timers.md.
_ROUNDING_MS = 2  # Nodes read their clocks in milliseconds.
_RAW = {"RawMessageDelivery": "true"}


async def create_topic(ring, name):
    attributes = {"FifoTopic": "true"} if name.endswith(".fifo") else {}
    made = await Client(ring, "sns").CreateTopic(Name=name, Attributes=attributes)
    return Client(ring, "sns", TopicArn=made["TopicArn"], Protocol="sqs")


async def test_a_message_is_hidden_during_its_delay_and_its_visibility_timeout(ring):
    queue, sent_ms, seen = (
        await Queue.create(ring, "jobs", VisibilityTimeout=2),
        {},
        defaultdict(list),
    )

    async def receive():
        for each in await queue.receive(WaitTimeSeconds=1):
            seen[each["Body"]].append((ring.now(), each))

    async with meanwhile(4, receive):
        for body in map(str, range(8)):
            sent_ms[body] = ring.now()
            await queue.SendMessage(MessageBody=body, DelaySeconds=1)
            await asyncio.sleep(0.13)
        await asyncio.sleep(8)
    for body, began_ms in sent_ms.items():
        times_ms, messages = zip(*seen[body], strict=True)
        assert len(messages) >= 3
        assert times_ms[0] >= began_ms + 1_000 - _ROUNDING_MS
        # The timeout began before its receive was answered.
        assert all(b - a >= 2_000 - 1_000 * _PROMPT_S for a, b in pairwise(times_ms))
        counts = [int(each["Attributes"]["ApproximateReceiveCount"]) for each in messages]
        assert counts == list(range(1, len(messages) + 1))
        assert len({each["ReceiptHandle"] for each in messages}) == len(messages)


async def test_a_fifo_queues_new_delay_applies_to_the_messages_in_it(ring):
    queue = await Queue.create(ring, "jobs.fifo")
    await queue.send(0, [1, 2])
    await queue.SetQueueAttributes(Attributes={"DelaySeconds": "900"})
    assert await queue.receive(WaitTimeSeconds=2) == []
    await queue.SetQueueAttributes(Attributes={"DelaySeconds": "0"})
    assert by_group(await queue.drain())[0] == [1, 2]


async def test_a_batch_enters_a_fifo_queue_in_its_order(ring):
    queue = await Queue.create(ring, "jobs.fifo")
    orders = [ring.random.sample(range(10 * n, 10 * n + 10), 10) for n in range(6)]
    await together(6, lambda n: queue.send(n % 2, orders[n]))
    found = by_group(await queue.drain())
    for n, order in enumerate(orders):
        assert [each for each in found[n % 2] if each in order] == order


async def test_a_duplicate_is_acknowledged_and_not_delivered_for_five_minutes(ring):
    queue = await Queue.create(ring, "jobs.fifo")

    def send(n):
        return queue.SendMessage(
            MessageBody=str(n), MessageGroupId="g", MessageDeduplicationId="d"
        )

    sent = await together(5, send)
    assert len({(each["MessageId"], each["SequenceNumber"]) for each in sent}) == 1
    assert len(await queue.drain()) == 1
    for seconds, copies in ((0, 0), (4 * 60 + 45, 0), (15, 1)):
        await ring.stay_down(seconds)
        await together(5, send)
        assert len(await queue.drain()) == copies


async def test_a_repeated_receive_attempt_gets_the_same_messages_and_receipts(ring):
    queue = await Queue.create(ring, "jobs.fifo")
    await together(5, lambda group: queue.send(group, range(2)))
    bodies = set()
    for attempt in map(str, range(5)):
        receives = [
            queue.receive(MaxNumberOfMessages=2, ReceiveRequestAttemptId=attempt)
            for _ in range(5)
        ]
        first, *others = (
            [(each["Body"], each["ReceiptHandle"]) for each in messages]
            for messages in await asyncio.gather(*receives)
        )
        assert others == [first] * 4
        bodies |= {body for body, _ in first}
    assert len(bodies) == 10


async def test_a_standard_dead_letter_keeps_its_age_and_a_fifo_one_starts_anew(ring):
    dead_letters, sources = [], []
    for end in ("", ".fifo"):
        dead_letters.append(
            dead := await Queue.create(ring, f"dead{end}", MessageRetentionPeriod=60)
        )
        sources.append(
            await Queue.create(ring, f"jobs{end}", RedrivePolicy=dead.as_dead_letter_queue(1))
        )
        await sources[-1].send(0, range(5))
    await ring.stay_down(30)
    for source in sources * 2:
        await source.receive(VisibilityTimeout=0)
    for seconds, counts in ((15, [5, 5]), (15, [0, 5]), (30, [0, 0])):
        await ring.stay_down(seconds)
        assert [len(await each.receive(VisibilityTimeout=0)) for each in dead_letters] == counts


async def test_a_queue_has_one_redrive_at_a_time_which_keeps_each_groups_order(ring):
    dead = await Queue.create(ring, "dead.fifo")
    queue = await Queue.create(ring, "jobs.fifo", RedrivePolicy=dead.as_dead_letter_queue(1))
    await together(3, lambda group: queue.send(group, range(10)))

    async def are_all_dead():
        return await dead.count() == 30

    async def has_ended():
        (task,) = (await dead.ListMessageMoveTasks(SourceArn=dead.arn, MaxResults=10))[
            "Results"
        ]
        return (task["Status"], task["ApproximateNumberOfMessagesMoved"]) == ("COMPLETED", 30)

    async with meanwhile(
        3, lambda: queue.receive(MaxNumberOfMessages=4, VisibilityTimeout=0), 0.02
    ):
        await until(are_all_dead)
    start = {"SourceArn": dead.arn, "MaxNumberOfMessagesPerSecond": 20}
    results = await together(5, lambda _: outcome(dead.StartMessageMoveTask(**start)))
    assert codes(results).count("OK") == 1
    await until(has_ended)
    assert by_group(await queue.drain()) == {group: list(range(10)) for group in range(3)}


async def test_a_long_poll_at_any_node_ends_once_there_is_a_message(ring):
    async def wake(queue, cause, waiters=1):
        poll = {"WaitTimeSeconds": 20, "MaxNumberOfMessages": 1}
        polls = asyncio.create_task(together(waiters, lambda _: queue.receive(**poll)))
        await asyncio.sleep(0.3)
        assert not polls.done()
        await cause
        found = await asyncio.wait_for(polls, _PROMPT_S)
        assert all(found)
        return {"ReceiptHandle": found[0][0]["ReceiptHandle"]}

    plain, fifo = await Queue.create(ring, "jobs"), await Queue.create(ring, "jobs.fifo")
    for n in range(3):
        receipt = await wake(plain, plain.send(0, range(4)), waiters=4)
        await wake(plain, plain.ChangeMessageVisibility(**receipt, VisibilityTimeout=0))
        receipt = await wake(fifo, fifo.send(n, range(2)))
        await wake(fifo, fifo.DeleteMessage(**receipt))  # That frees the group.


async def test_a_purge_takes_all_earlier_messages_and_no_later_one(ring):
    for name in ("jobs", "jobs.fifo"):
        queue = await Queue.create(ring, name)
        await asyncio.gather(*(queue.send(group, range(10)) for group in range(4)))
        assert await queue.receive(VisibilityTimeout=1)
        await queue.PurgeQueue()
        await asyncio.gather(*(queue.send(group, [10]) for group in range(4)))
        await asyncio.sleep(1 + _SWEPT_S)
        assert by_group(await queue.drain()) == {group: [10] for group in range(4)}


async def test_creating_a_queue_topic_or_subscription_again_changes_nothing(ring):
    queue, sns = Queue(ring, "jobs"), Client(ring, "sns")
    for _ in range(2):
        await together(5, lambda _: Queue.create(ring, "jobs"))
        topic, *_ = await together(5, lambda _: create_topic(ring, "news"))
        made = await asyncio.gather(
            *(topic.Subscribe(Endpoint=queue.arn, Attributes=_RAW) for _ in range(5))
        )
        assert len({each["SubscriptionArn"] for each in made}) == 1
        await topic.Publish(Message="hello")
    assert await queue.drain() == ["hello"] * 2
    assert await outcome(Queue.create(ring, "jobs", DelaySeconds=5)) == "QueueAlreadyExists"
    assert len((await sns.ListTopics())["Topics"]) == 1
    await together(5, lambda _: topic.DeleteTopic())
    assert (await sns.ListTopics())["Topics"] == []


async def test_tokens_lead_through_lists_whose_pages_are_deleted(ring):
    sqs, sns = Client(ring, "sqs"), Client(ring, "sns")

    async def count_and_delete(call, field, delete, **request):
        sizes = []
        async for page in pages(call, {"NextToken": "NextToken"}, **request):
            sizes.append(len(listed := page.get(field, [])))
            await asyncio.gather(*map(delete, listed))
        assert len(sizes) > 1
        return sum(sizes)

    def unsubscribe(listed):
        return sns.Unsubscribe(SubscriptionArn=listed["SubscriptionArn"])

    await together(10, lambda n: Queue.create(ring, f"queue{n}"))
    for n in range(105):  # A page of SNS has 100.
        topic = await create_topic(ring, f"topic{n}")
        await topic.Subscribe(Endpoint=Queue(ring, "queue0").arn)
    assert await count_and_delete(sns.ListSubscriptions, "Subscriptions", unsubscribe) == 105
    assert (
        await count_and_delete(sns.ListTopics, "Topics", lambda it: sns.DeleteTopic(**it))
        == 105
    )
    queues = sqs.ListQueues, "QueueUrls", lambda url: sqs.DeleteQueue(QueueUrl=url)
    assert await count_and_delete(*queues, MaxResults=3) == 10


async def test_a_fifo_topic_keeps_a_batchs_order_and_drops_duplicates(ring):
    topic = await create_topic(ring, "news.fifo")
    queues = await together(3, lambda n: Queue.create(ring, f"fans{n}.fifo"))
    await together(3, lambda n: topic.Subscribe(Endpoint=queues[n].arn, Attributes=_RAW))

    async def publish(group):
        """Each batch repeats the end of the one before, and one of its own messages."""
        for start in range(0, 12, 3):
            entries = [
                {
                    "Id": str(place),
                    "Message": f"{group} {n}",
                    "MessageGroupId": str(group),
                    "MessageDeduplicationId": f"{group}-{n}",
                }
                for place, n in enumerate([*range(max(start - 2, 0), start + 3), start])
            ]
            assert not (await topic.PublishBatch(PublishBatchRequestEntries=entries))["Failed"]

    await together(6, lambda n: publish(n // 2))
    for queue in queues:
        assert by_group(await queue.drain()) == {group: list(range(12)) for group in range(3)}


async def test_all_queues_get_a_group_in_the_order_of_its_sequence_numbers(ring):
    topic, numbers = await create_topic(ring, "news.fifo"), {}
    queues = await together(3, lambda n: Queue.create(ring, f"fans{n}.fifo"))
    await together(3, lambda n: topic.Subscribe(Endpoint=queues[n].arn, Attributes=_RAW))

    async def publish(client):
        for n in range(3 * client, 3 * client + 3):
            ids = {"MessageGroupId": "0", "MessageDeduplicationId": str(n)}
            numbers[n] = (await topic.Publish(Message=f"0 {n}", **ids))["SequenceNumber"]

    await together(10, publish)
    assert len(set(numbers.values())) == 30
    for queue in queues:
        assert by_group(await queue.drain()) == {0: sorted(numbers, key=numbers.get)}


async def test_what_a_queue_cannot_take_goes_to_the_subscriptions_dead_letter_queue(ring):
    topic, dead = await create_topic(ring, "news"), await Queue.create(ring, "dead")
    queue = await Queue.create(ring, "fans", MaximumMessageSize=1_024)
    policy = {"RedrivePolicy": json.dumps({"deadLetterTargetArn": dead.arn})}
    await topic.Subscribe(Endpoint=queue.arn, Attributes=_RAW | policy)
    short, long = [f"{n}" for n in range(5)], [f"{n}" * 2_000 for n in range(5)]
    await asyncio.gather(*(topic.Publish(Message=each) for each in short + long))
    assert (sorted(await queue.drain()), sorted(await dead.drain())) == (short, long)
    await queue.DeleteQueue()
    await asyncio.gather(*(topic.Publish(Message=each) for each in short))
    assert sorted(await dead.drain()) == short
