"""SQS's queues and SNS's topics in the console (`doors.kit.views`)."""

from functools import partial

from anel.data.schema.schema import AWS
from anel.doors.aws.console import queue_actions
from anel.doors.aws.documents import Collection, Document
from anel.doors.aws.door import AwsDoor
from anel.doors.aws.sns.topics import NAME, decode_topic
from anel.doors.aws.sqs import commands, context, follow_ups, moves, rows
from anel.doors.aws.sqs.backlog import Depth, depth_of, is_dead_letter_queue, queue_names
from anel.doors.aws.sqs.broker import TOPICS
from anel.doors.kit.many_reads import for_each
from anel.doors.kit.object_rows import object_in
from anel.doors.kit.ring import Ring
from anel.doors.kit.views import (
    UNKNOWN,
    Browse,
    Crumb,
    Row,
    Sheet,
    cell,
    document,
    page_of,
    row_of,
    scan,
    size_text,
    time_text,
)
from anel.errors import AnelError, UnknownTable
from anel.limits import VIEW_PREVIEW_CHARS, VIEW_READS_MAX, VIEW_ROWS
from anel.printable import duration_text
from anel.security.permissions import Kind

_STATE_ROWS = rows.state_row(0).partition(b"0")[
    0
]  # What the suffixes of all states start with.
_DEPTH = ("Waiting", "In flight", "Delayed", "Oldest message")
_STATE = ("State", "Receives", "Sent")
_REDRIVE_FAILURES = {
    "CouldNotDetermineMessageSource": "The last redrive failed at a message that has no source "
    "queue to return to. Redrive again, and name a destination queue.",
    "AWS.SimpleQueueService.NonExistentQueue": "The last redrive failed, because the queue to "
    "which a message should move is gone. Redrive again, and name a destination queue.",
}


async def browse_queues(_: AwsDoor, request: Browse) -> Sheet:
    request.require_some(Kind.QUEUE)
    if request.path:
        request.require(Kind.QUEUE.path(request.path[0]))
        name, has_queues = request.path[0], request.ring.backend.table(AWS, follow_ups.QUEUES)
        can_exist = has_queues and context.is_queue_name(name) and not request.path[2:]
        depth = await _depth(request.ring, name) if can_exist else None
        if depth is None:
            raise request.not_found()
        return await (
            _message(request, name) if request.path[1:] else _messages(request, name, depth)
        )
    names = [
        each
        for each in await queue_names(request.ring)
        if each.startswith(request.filter) and request.may_read(Kind.QUEUE.path(each))
    ]
    page, cursor = page_of(names, request.cursor)
    depths = await for_each(request.ring, page, partial(_depth, request.ring))
    none = request.empty_note("queues", Kind.QUEUE.prefix_path())
    return Sheet(
        ["Queue", *_DEPTH],
        [
            Row([name, *_depth_cells(depth)], [name])
            for name, depth in zip(page, depths, strict=True)
            if depth is not None  # Or else it has just been deleted.
        ],
        filter="Name prefix",
        cursor=cursor,
        note="" if names or request.filter else none,
        actions=[queue_actions.CREATE_QUEUE],
        total=len(names),
    )


async def _depth(ring: Ring, name: str) -> Depth | None:
    return await depth_of(ring, name, VIEW_READS_MAX)


def _depth_cells(depth: Depth | AnelError) -> list[str]:
    if isinstance(depth, AnelError):
        return [UNKNOWN] * len(_DEPTH)
    described, oldest_s = depth.description, depth.oldest_s
    counts = (described.waiting, described.in_flight, described.delayed)
    oldest = UNKNOWN if oldest_s is None else duration_text(oldest_s) if any(counts) else "none"
    return [*(f"{count:,}" for count in counts), oldest]


class _StoredQueue:
    """Reads a queue's rows. Unlike a receive, this hides and counts nothing."""

    def __init__(self, ring: Ring, name: str) -> None:
        self._ring = ring
        self._table, program = follow_ups.queue_program(ring, name, [])
        self._prefix = program.prefix

    async def read[T](self, suffix: bytes, kind: type[T]) -> T | None:
        raw = await self._ring.read_row(self._table, self._prefix + suffix)
        return object_in(raw, kind, self._ring.backend.now_ms())

    async def states(self, cursor: str) -> tuple[list[rows.State], str]:
        """Return a page of the messages' states, newest first, and the next cursor."""
        head, now_ms = await self.read(rows.HEAD, rows.Head), self._ring.backend.now_ms()

        def take(_: bytes, raw: bytes) -> rows.State | None:
            state = object_in(raw, rows.State, now_ms)
            return state if state and head and state.generation == head.generation else None

        prefix = self._prefix + _STATE_ROWS
        return await scan(self._ring, self._table, cursor, take, prefix=prefix, backward=True)

    async def message(self, state: rows.State) -> commands.Message | None:
        return await self.read(rows.body_row(state.number), commands.Message)


async def _messages(request: Browse, name: str, depth: Depth) -> Sheet:
    queue = _StoredQueue(request.ring, name)
    states, cursor = await queue.states(request.cursor)
    found = []
    for state in states:
        if message := await queue.message(state):
            cells = [message.body, *_state_cells(state, message), message.group or None]
            found.append(row_of(cells, [name, f"message {state.number}"], VIEW_PREVIEW_CHARS))
    attributes = depth.description.settings.attributes
    facts = list(zip(_DEPTH, _depth_cells(depth), strict=True))
    facts.append(("Visibility timeout", f"{attributes['VisibilityTimeout']} s"))
    target, receives_max = moves.redrive_policy(depth.description.settings)
    if target:
        receives = f"{receives_max:,} receive{'s' * (receives_max != 1)}"
        facts.append(("Dead letters", f"move to {target} after {receives}"))
    warning = ""
    for task in depth.description.tasks[:1]:
        outcome = f"{task.status.lower()}, {task.moved:,} of {task.to_move:,} moved"
        facts.append(("Last redrive", outcome))
        if task.failure and depth.description.waiting:
            warning = _REDRIVE_FAILURES.get(
                task.failure, f"The last redrive failed: {task.failure}."
            )
    has_dead_letters = bool(found or cursor) and await is_dead_letter_queue(request.ring, name)
    actions = queue_actions.of_queue(name, has_dead_letters=has_dead_letters)
    note = "" if found or cursor or request.cursor else "The queue has no messages."
    return Sheet(
        ["Body", *_STATE, "Group"],
        found,
        facts,
        cursor=cursor,
        note=note,
        links=[Crumb("Dead-letter queue", [target])] if target and target != name else [],
        is_changing=any(task.status == "RUNNING" for task in depth.description.tasks),
        actions=actions,
        warning=warning,
    )


def _state_cells(state: rows.State, message: commands.Message) -> tuple[str, str, str]:
    phase = state.phase.name.replace("_", " ").lower()
    return phase, str(message.earlier_receives + state.receives), time_text(state.sent_ms)


async def _message(request: Browse, name: str) -> Sheet:
    queue, number = _StoredQueue(request.ring, name), request.path[1].removeprefix("message ")
    if not (number.isascii() and number.isdecimal() and len(number) < 20):
        raise request.not_found()
    head = await queue.read(rows.HEAD, rows.Head)
    state = await queue.read(rows.state_row(int(number)), rows.State)
    message = state and await queue.message(state)
    if not (head and state and message) or state.generation != head.generation:
        raise UnknownTable("this message has been deleted, or has moved to another queue")
    facts = {
        "Message id": message.id,
        **dict(zip(_STATE, _state_cells(state, message), strict=True)),
        "First received": time_text(state.first_received_ms) if state.first_received_ms else "",
        "Hidden until": time_text(state.until_ms)
        if state.phase is not rows.Phase.WAITING
        else "",
        "Size": size_text(message.size_bytes),
        "Sender": message.sender,
        "Group": message.group,
        "Deduplication id": message.deduplication_id,
        "Dead letter of": message.source,
        "Trace header": message.trace_header,
    }
    return Sheet(
        ["Attribute", "Type", "Value"],
        [
            row_of([key, data_type, value])
            for key, (data_type, value) in message.attributes.items()
        ],
        [(label, cell(text)) for label, text in facts.items() if text],
        note="" if message.attributes else "The message has no attributes.",
        total=len(message.attributes),
        documents=[document("Body", message.body.encode())],
        links=[Crumb("Source queue", [message.source])] if message.source else [],
    )


async def browse_topics(_: AwsDoor, request: Browse) -> Sheet:
    request.require_some(Kind.SNS_TOPIC)
    if request.path:
        return await _topic(request, request.path[0])
    actions = [queue_actions.CREATE_TOPIC]
    none = request.empty_note("topics", Kind.SNS_TOPIC.prefix_path())
    if request.ring.backend.table(AWS, TOPICS) is None:
        return Sheet(note=none, actions=actions)
    documents, cursor = await _readable_topics(request)
    found = []
    for topic in documents:
        subscriptions = decode_topic(topic.content).subscriptions.values()
        queues = [each.endpoint.rpartition(":")[2] for each in subscriptions]
        found.append(row_of([topic.name, str(len(queues)), ", ".join(queues)], [topic.name]))
    return Sheet(
        ["Topic", "Subscriptions", "Queues"],
        found,
        cursor=cursor,
        note="" if found or request.cursor else none,
        actions=actions,
    )


async def _topic(request: Browse, name: str) -> Sheet:
    request.require(Kind.SNS_TOPIC.path(name))
    can_exist = (
        request.ring.backend.table(AWS, TOPICS)
        and NAME.fullmatch(name)
        and not request.path[1:]
    )
    content = (await Collection(request.ring, TOPICS).get(name)).content if can_exist else b""
    if not content:
        raise request.not_found()
    page, cursor = page_of(list(decode_topic(content).subscriptions.values()), request.cursor)
    return Sheet(
        ["Subscribed queue", "Filter policy"],
        [
            row_of([each.endpoint.rpartition(":")[2], each.attributes.get("FilterPolicy")])
            for each in page
        ],
        cursor=cursor,
        note="" if page else "The topic has no subscriptions, so its messages reach nobody.",
        actions=queue_actions.of_topic(name),
    )


async def _readable_topics(request: Browse) -> tuple[list[Document], str]:
    """Return a page of the topics that the caller may read, and the next cursor.

    The cursor is a topic's name, so it too must be one that the caller may read.
    """
    found: list[Document] = []
    cursor: str | None = request.cursor[:300]
    while cursor is not None and len(found) <= VIEW_ROWS:
        page, cursor = await Collection(request.ring, TOPICS).page(cursor)
        found += (each for each in page if request.may_read(Kind.SNS_TOPIC.path(each.name)))
    return found[:VIEW_ROWS], found[VIEW_ROWS].name if found[VIEW_ROWS:] else ""
