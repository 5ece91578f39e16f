"""Queues after damage (`anel.doors.kit.backups.mending`).

A message needs its body and its state. The counters, the ready list and the chains of FIFO groups
are derived again from the messages that are left.
"""

from msgspec.structs import replace

from anel.data.schema.schema import AWS
from anel.doors.aws.documents import Document, document_in, document_row, document_suffix
from anel.doors.aws.sqs import commands, moves
from anel.doors.aws.sqs.commands import Message, Settings
from anel.doors.aws.sqs.follow_ups import HIDDEN, QUEUE_NAMES, QUEUES
from anel.doors.aws.sqs.rows import (
    HEAD,
    SETTINGS,
    Group,
    Head,
    Phase,
    State,
    body_row,
    group_row,
    ready_row,
    state_row,
)
from anel.doors.kit.backups.mending import Check, Mender, Remains, rows_of

_QUEUES, _NAMES = f"{AWS}.{QUEUES}", f"{AWS}.{QUEUE_NAMES}"


def _name(queue: Remains, _: bytes = b"") -> str:
    return f"queue {queue.key.decode()}" if queue.table == _QUEUES else ""


def _mend(mender: Mender) -> None:
    names = mender.remains(_NAMES, QUEUE_NAMES.encode())
    documents = (document_in(raw, 0) for _, raw in names.rows())
    listed = [each.name.encode() for each in documents if each.content]
    for key in dict.fromkeys((*listed, *mender.keys(_QUEUES))):
        queue, name = mender.remains(_QUEUES, key), key.decode()
        head, settings = queue.get(HEAD, Head), queue.get(SETTINGS, Settings)
        if head and settings:
            if queue.is_hit():
                _relink(queue, head, _whole_messages(queue, head))
            if names.lacks(document_suffix(name)) and not name.startswith(HIDDEN):
                target = commands.encode(moves.redrive_policy(settings)[0])
                listing = document_row(Document(name, head.version, target), 1)
                names.put_row(document_suffix(name), listing)
        elif queue.lacks(HEAD) or queue.lacks(SETTINGS):
            # Without its head, purged messages cannot be told from the others.
            queue.remove()
            names.remove(document_suffix(name))
            mender.report(f"{_name(queue)}, with all its messages")


def _whole_messages(queue: Remains, head: Head) -> list[State]:
    """Remove the halves of messages, and return the states of the others in order."""
    states = {body_row(each.number): each for _, each in queue.objects(rows_of(b"s"), State)}
    whole = []
    for suffix, message in queue.objects(rows_of(b"b"), Message):
        if (state := states.pop(suffix, None)) is None:
            queue.remove(suffix)
            queue.mender.report(f"message {message.id} of {_name(queue)}")
        elif state.generation == head.generation:
            whole.append(state)
    for state in states.values():
        queue.remove(state_row(state.number))
        queue.remove(ready_row(state.position))
    if len(whole) < (count := sum(head.counts)):
        queue.mender.report(
            f"{count - len(whole):,} of the {count:,} messages of {_name(queue)}"
        )
    return whole


def _relink(queue: Remains, head: Head, stored: list[State]) -> None:
    states = [replace(state) for state in stored]
    chains: dict[str, list[State]] = {}
    for state in states:
        chains.setdefault(state.group, []).append(state)
    offered = chains.pop("", [])
    queue.remove(rows_of(b"g%x/" % head.generation))
    for name, chain in chains.items():
        numbers = [0, *(state.number for state in chain), 0]
        for state, previous, following in zip(chain, numbers, numbers[2:], strict=False):
            state.previous, state.next = previous, following
        taken = [it.number for it in chain if it.phase in (Phase.IN_FLIGHT, Phase.MOVING)]
        queue.put(group_row(head.generation, name), Group(numbers[1], numbers[-2], taken))
        offered += [] if taken else chain[:1]
    for state in offered:
        if state.phase is Phase.WAITING and state.position < head.first:
            state.position, head.end = head.end, head.end + 1
    now_ms = (
        queue.mender.now_ms
    )  # The sweeper gives a row that is due too early its right time.
    for state, before in zip(states, stored, strict=True):
        if state != before:
            queue.put(state_row(state.number), state, due_ms=now_ms)
        ready = ready_row(state.position)
        if state.position >= head.first and (state != before or queue.lacks(ready)):
            queue.put(ready, state.number)
    head.counts = [sum(state.phase is phase for state in states) for phase in Phase]
    queue.put(HEAD, head, due_ms=now_ms)


QUEUE = Check({_QUEUES: "messages and deduplication ids of queues", _NAMES: ""}, _name, _mend)
