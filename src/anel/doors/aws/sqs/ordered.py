"""Evaluates the commands on the hidden queue in which a FIFO topic orders its messages.

This module runs at the leader. Nobody receives from that queue, and so nobody holds a lock: each
publisher is shown all that is still ahead of its messages. See `anel.doors.aws.sns.ordering`.
"""

from collections.abc import Iterator

from anel.doors.aws.sqs import delivery
from anel.doors.aws.sqs.commands import EXPIRED, Append, Confirm, Delivery, Receipt, Reply, Sent
from anel.doors.aws.sqs.queue import Queue
from anel.doors.aws.sqs.rows import State
from anel.limits import SQS_RECEIVED_BYTES_MAX, SQS_SLICE_MESSAGES


def append(queue: Queue, command: Append, stamp: int) -> Reply:
    # Subscribed queues drop numbers that they have passed, so none may return with an older head.
    queue.head.next_number = max(queue.head.next_number, stamp)
    results = [delivery.send(queue, entry) for entry in command.entries]
    reply = _pending(queue, [each.number for each in results if isinstance(each, Sent)])
    reply.results += results
    return reply


def confirm(queue: Queue, command: Confirm) -> Reply:
    if command.expiry_ms <= queue.now_ms:  # Later messages may have passed an expired one.
        return Reply(EXPIRED)
    for state in filter(None, map(queue.state, command.relayed)):
        queue.remove(state)
    return _pending(queue, command.awaited)


def _pending(queue: Queue, numbers: list[int]) -> Reply:
    """Return one slice of the messages that must be relayed for these to be relayed."""
    awaited = list(filter(None, map(queue.state, sorted(numbers))))
    reply = Reply(first_number=queue.settings.first_number)
    reply.expiry_ms = min(map(queue.expiry_ms, awaited), default=0)
    size_bytes = 0
    for count, state in enumerate(_chains(queue, awaited)):
        if count == SQS_SLICE_MESSAGES or size_bytes >= SQS_RECEIVED_BYTES_MAX:
            reply.is_unfinished = True
            break
        message = queue.message(state)
        size_bytes += message.size_bytes
        if queue.has_expired(state):
            queue.remove(state)
        else:
            reply.deliveries.append(Delivery(message, Receipt(state.number, 0), 0, 0))
    return reply


def _chains(queue: Queue, awaited: list[State]) -> Iterator[State]:
    """Yield each group's messages in order, from its first to the last of those awaited."""
    for last in {each.group: each for each in awaited}.values():
        group = queue.group(last)
        state = queue.state(group.first) if group else None
        while state and state.number <= last.number:
            yield state
            state = queue.state(state.next)
