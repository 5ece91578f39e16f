"""The storms' SQS clients (`anel.simulation.workloads.queue_clients`), on two queues.

No acknowledged message may be lost, and no deleted one may come back. The FIFO queue must store
each message once and keep its groups in order.
"""

import time
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import count

from anel.chaos.links.aws import TRIES_MAX, AwsLink, is_error, retry
from anel.chaos.links.link import Failed
from anel.chaos.workloads.workload import Site, Span, Turn, Workload, insist
from anel.doors.aws.shapes import Json
from anel.doors.aws.sqs.commands import is_fifo
from anel.simulation.checkers.queues import Call, QueueHistory
from anel.simulation.workloads.queue_clients import QueueClients, message_counts

MESSAGES_PER_GROUP = 10  # The check of a group's order is quadratic.
RECEIVED_MAX = 4
VISIBILITY_S = 5
SQS = "AmazonSQS"
_EXPIRED_RECEIPT = "InvalidParameterValueException"


class Queue(Workload, QueueClients[AwsLink]):
    """An SQS workload with one sender and two receivers for each queue.

    The receivers let some messages be redelivered.
    """

    name = "queue"
    door = "aws"
    turns_per_s = 12

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.calls = []
        self.history = QueueHistory({}, has_true_clocks=False)
        self._queues = (site.name, f"{site.name}.fifo")
        self._auditor = self._own(AwsLink(site.doors))

    async def prepare(self) -> list[Turn]:
        links = (self._own(AwsLink(self.site.doors, each)) for each in count())
        clients: list[Turn] = []
        for queue in self._queues:
            attributes = {"FifoQueue": "true"} if is_fifo(queue) else {}
            await self._insist("CreateQueue", {"QueueName": queue, "Attributes": attributes})
            clients.append(partial(self._produce, next(links), queue, count()))
            clients += (partial(self._consume, next(links), queue, 0.05) for _ in range(2))
        return clients

    async def audit(self) -> None:
        await self._empty(len(self.history.sendings))
        self.complain(*self.history.check())

    def as_restored(self, site: Site, backup: Span) -> Workload:
        return _RestoredQueue(site, self, backup)

    async def clean_up(self) -> None:
        for queue in self._queues:
            await self._insist("DeleteQueue", {"QueueUrl": queue}, "QueueDoesNotExist")

    async def _produce(self, link: AwsLink, queue: str, numbers: Iterator[int]) -> None:
        number = next(numbers)
        group = f"f{number // MESSAGES_PER_GROUP}" if is_fifo(queue) else ""
        body = f"{group or 's'}-{number}"
        self.complain(*await self.send_batch(queue, group, [body], link.tries()))
        self.acknowledged += 1

    async def _consume(self, link: AwsLink, queue: str, share_left: float) -> bool:
        """Receive and delete some messages, and return whether there were any."""
        deliveries = await self.receive(queue, RECEIVED_MAX, VISIBILITY_S, [link])
        for delivery in deliveries:
            if self._random.random() < share_left:
                break
            await self.delete(delivery, link.tries())
        return bool(deliveries)

    async def _empty(self, sent: int) -> None:
        for queue in self._queues:
            # Enough for a copy from every try of every message, and for slow deletions.
            for _ in range(2 * TRIES_MAX * sent + 1):
                if not await insist(partial(self._drain, queue)):
                    break
            else:
                self.complain(f"{queue} never becomes empty")

    async def _drain(self, queue: str) -> bool:
        """Delete some more messages; return False once the queue is empty."""
        if await self._consume(self._auditor, queue, 0):
            return True
        request = {"QueueUrl": queue, "AttributeNames": ["All"]}
        if any(message_counts(await self._insist("GetQueueAttributes", request))):
            raise Failed(f"{queue} counts messages, but delivers none")
        return False

    def _now_ns(self) -> int:
        return time.monotonic_ns()

    async def _send(self, call: Call, request: Json, tries: Sequence[AwsLink]) -> Json:
        expected = (_EXPIRED_RECEIPT,) if call.operation == "DeleteMessage" else ()
        response = await retry(
            tries, f"{SQS}.{call.operation}", request, call.through, expected
        )
        if not is_error(response):
            call.ended_ns = self._now_ns()
        return response

    async def _insist(self, operation: str, request: Json, *expected: str) -> Json:
        return await insist(
            partial(self._auditor.call, f"{SQS}.{operation}", request, expected)
        )


class _RestoredQueue(Queue):
    """The queue workload's check of a restored backup."""

    def __init__(self, site: Site, original: Queue, backup: Span) -> None:
        super().__init__(site)
        self.calls += original.calls  # Their number makes the id of each receive attempt new.
        self._original = original.history
        self._backup = backup

    async def audit(self) -> None:
        await self._empty(len(self._original.sendings))
        self.complain(*self._original.lost_by_restore(self.history, *self._backup))
