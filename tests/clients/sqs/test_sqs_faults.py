"""No acknowledged message is lost, and FIFO order holds, while each node in turn is killed."""

import re
from concurrent.futures import ThreadPoolExecutor
from itertools import count, cycle
from threading import Event

from botocore.exceptions import BotoCoreError, ClientError

from anel import testing
from tests.kit import aws
from tests.kit.queues import Queue
from tests.process.kit.waiting import wait_until

GROUPS = "abc"
# A message is not in flight if a killed node has made it visible, and could not answer.
STALE_HANDLE = re.compile("receipt ?handle|isn't in flight", re.IGNORECASE)


class Workload:
    """A producer for each group, and one consumer that leaves every fifth message to die."""

    def __init__(self, ring):
        self.clients = [aws.connect(node.url("aws"), "sqs") for node in ring.nodes]
        self.dead = Queue(self.clients[0], fifo=True, VisibilityTimeout=600)
        policy = self.dead.as_dead_letter_queue(2)
        self.queue = Queue(
            self.clients[0], fifo=True, VisibilityTimeout=2, RedrivePolicy=policy
        )
        self.acknowledged, self.received, self.deleted = [], [], set()
        self.is_stopping, self.is_over = Event(), Event()

    def call(self, operation, **request):
        """Try the nodes in turn until one answers; return None if it refuses."""
        for client in cycle(self.clients):
            try:
                return getattr(client, operation)(QueueUrl=self.queue.url, **request)
            except (BotoCoreError, ClientError) as error:
                if STALE_HANDLE.search(str(error)):
                    return None
                if self.is_over.wait(0.02):
                    raise
        return None

    def produce(self, group):
        for number in count():
            if self.is_stopping.wait(0.05):
                return
            self.call("send_message", MessageBody=f"{group} {number}", MessageGroupId=group)
            self.acknowledged.append((group, number))

    def consume(self):
        while not self.is_over.is_set():
            answer = self.call("receive_message", MaxNumberOfMessages=3, WaitTimeSeconds=1)
            for message in answer.get("Messages", ()):
                sent, handle = parsed(message), message["ReceiptHandle"]
                assert sent not in self.deleted
                self.received.append(sent)
                if sent[1] % 5 == 4:
                    self.call(
                        "change_message_visibility", ReceiptHandle=handle, VisibilityTimeout=0
                    )
                elif self.call("delete_message", ReceiptHandle=handle):
                    self.deleted.add(sent)

    def wait_for_progress(self):
        goal = len(self.deleted) + 10
        wait_until(lambda: len(self.deleted) >= goal)


def parsed(message):
    group, number = message["Body"].split()
    return group, int(number)


def test_no_message_is_lost_and_groups_stay_in_order_while_nodes_die():
    with testing.cluster(3, store="rocksdb") as ring, ThreadPoolExecutor(4) as threads:
        work = Workload(ring)
        producers = [threads.submit(work.produce, group) for group in GROUPS]
        consumer = threads.submit(work.consume)
        try:
            for node in ring.nodes:
                work.wait_for_progress()
                node.kill()
                work.wait_for_progress()
                node.start()
            work.is_stopping.set()
            for producer in producers:
                producer.result()
            wait_until(lambda: consumer.done() or work.queue.counts() == (0, 0, 0))
        finally:
            work.is_stopping.set()
            work.is_over.set()
        consumer.result()
        letters = []
        while found := work.dead.receive():
            letters += map(parsed, found)
            for message in found:
                work.dead.delete(message)
        for client in work.clients:
            client.close()
    assert 0 < len(letters) == len(set(letters))
    assert work.deleted | set(letters) == set(work.acknowledged)
    for group in GROUPS:
        first_seen = [number for of, number in dict.fromkeys(work.received) if of == group]
        assert first_seen == sorted(first_seen)
