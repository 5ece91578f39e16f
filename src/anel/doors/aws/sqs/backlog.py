"""The depth of queues and the age of their oldest messages. It needs no open door.

A queue's head has its counts. Its oldest message is its first row of state, which lies behind the
tombstones of the messages deleted since the last purge. A node remembers how far it has searched,
so it passes each tombstone once, and never reads the messages behind the oldest.
"""

from functools import partial
from typing import NamedTuple
from weakref import WeakKeyDictionary

import msgspec

from anel.data.schema.schema import AWS
from anel.doors.aws.sqs import commands
from anel.doors.aws.sqs.follow_ups import QUEUE_NAMES, queue_list, queue_program
from anel.doors.kit.backend import Backend
from anel.doors.kit.backlog import FIGURES_PER_SLICE, Figure
from anel.doors.kit.many_reads import for_each
from anel.doors.kit.ring import Ring
from anel.errors import AnelError
from anel.limits import SQS_OLDEST_SEARCHES_MAX
from anel.security.permissions import Kind, Permission

# For each queue, the number below which a node knows that no message is left, and the queue's
# `restored_at` at that time.
_SEARCHED: WeakKeyDictionary[Backend, dict[str, tuple[int, int]]] = WeakKeyDictionary()


class Depth(NamedTuple):
    """A queue's message counts, and the age of its oldest message.

    `oldest_s` is 0 for an empty queue, and None while the oldest message has not been found
    yet. No message has a number below `first_number`.
    """

    description: commands.Description
    oldest_s: float | None
    first_number: int = 0


async def queue_names(ring: Ring) -> list[str]:
    """List all queues in the order of their names, without creating a table."""
    names: list[str] = []
    first = None if ring.backend.table(AWS, QUEUE_NAMES) is None else ""
    while first is not None:
        documents, first = await queue_list(ring).page(first)
        names += (each.name for each in documents)
    return names


async def is_dead_letter_queue(ring: Ring, name: str) -> bool:
    """Return whether the redrive policy of some queue names this one."""
    first = None if ring.backend.table(AWS, QUEUE_NAMES) is None else ""
    while first is not None:
        documents, first = await queue_list(ring).page(first)
        if any(msgspec.msgpack.decode(each.content) == name for each in documents):
            return True
    return False


async def depth_of(
    ring: Ring, name: str, searches_max: int = SQS_OLDEST_SEARCHES_MAX
) -> Depth | None:
    """Measure a queue without changing it; None if it does not exist."""
    searched = _SEARCHED.setdefault(ring.backend, {})
    depth = None
    for _ in range(searches_max):
        start, restored_at = searched.get(name, (0, 0))
        command = commands.Describe(oldest_from=start)
        answer = await ring.run(*queue_program(ring, name, [command]))
        reply = commands.decode_reply(commands.decode_replies(answer)[0])
        depth = Depth(reply.description, None) if reply.description else None
        if depth is None or reply.oldest is None:
            break
        if start and depth.description.restored_at != restored_at:
            searched.pop(name, None)  # Earlier messages are back.
            continue
        searched[name] = reply.oldest.number, depth.description.restored_at
        depth = depth._replace(first_number=reply.oldest.number)
        if reply.oldest.age_ms is not None:
            return depth._replace(oldest_s=reply.oldest.age_ms / 1000)
    return depth


async def measure(ring: Ring) -> list[Figure]:
    """Measure all queues; see `anel.doors.kit.backlog`."""
    names = await queue_names(ring)
    searched = _SEARCHED.get(ring.backend, {})
    _SEARCHED[ring.backend] = {name: searched[name] for name in names if name in searched}
    figures = []
    depths = await for_each(ring, names, partial(depth_of, ring))
    for count, (name, depth) in enumerate(zip(names, depths, strict=True), 1):
        if count % FIGURES_PER_SLICE == 0:
            await ring.let_others_run()
        needs = [(Permission.DESCRIBE, Kind.QUEUE.path(name))]
        if isinstance(depth, AnelError):
            figures.append(Figure("anel_queue_messages", (name, "waiting"), None, needs))
        elif depth is not None:
            figures += (
                Figure(
                    "anel_queue_messages",
                    (name, state),
                    getattr(depth.description, state),
                    needs,
                )
                for state in ("waiting", "in_flight", "delayed")
            )
            figures.append(
                Figure("anel_queue_oldest_age_seconds", (name,), depth.oldest_s, needs)
            )
    return figures
