"""Kafka's faults: refused and unanswered writes, short fetches, and a rebalance before a commit.

Requests that only keep a client going, such as heartbeats, metadata and empty fetches, are neither
counted nor struck.
"""

from collections.abc import Awaitable, Callable

from anel.doors.kafka.broker import Broker, Call, Handler
from anel.doors.kafka.codec import Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.groups import commands
from anel.doors.kafka.logs import batches
from anel.doors.kit.door import OpenDoor
from anel.testing.explore.client_hooks import CONSUMER, POLLER, PRODUCER
from anel.testing.explore.trial import (
    CONNECTION_ERRORS,
    INJECTED,
    Effect,
    Request,
    Stage,
    Trial,
)
from anel.testing.faults.kafka import intercept, lose_answer

type Serve = Callable[[Stage, Handler, Call, Message], Awaitable[Message | None]]

_STORED_TWICE = (
    "The records may be stored twice. Set enable.idempotence=true, which librdkafka does not by "
    "default, and leave retries to the producer."
)
_FAILED = Effect(
    "persistent",
    "is refused with UNKNOWN_SERVER_ERROR, which producers do not retry",
    "A record is stored only once its delivery report or its future says so, and flush() does not "
    "raise for it. Check each result, and pass an error on.",
    (INJECTED, "UnknownError", "Unknown broker error"),
)
_REBALANCED = Effect(
    "rebalanced",
    "comes too late, after the group has rebalanced",
    "The records since the last commit are delivered again. Store each record's offset or id "
    "together with its effect, and skip records that are stored.",
    ("UNKNOWN_MEMBER_ID", "CommitFailed", "ASSIGNMENT_LOST"),
)
_SHORT = Effect(
    "short",
    "returns only its first batch",
    "One poll need not return everything. Poll until the consumer has reached the end offsets.",
)
_REORDERED = Effect(
    "reordered",
    "returns its partitions in another order",
    "Kafka keeps the order only within a partition. Give related records the same key.",
)


def tap(stage: Stage, opened: OpenDoor) -> OpenDoor:
    broker = opened.shared
    assert isinstance(broker, Broker)

    async def serve(handler: Handler, call: Call, asked: Message) -> Message | None:
        if (tapped := _APIS.get(handler.api.name)) is None:
            return await handler.run(call, asked)
        return await tapped(stage, handler, call, asked)

    intercept(broker, serve)
    return opened


async def _produce(
    stage: Stage, handler: Handler, call: Call, asked: Message
) -> Message | None:
    trial = stage.trial
    if trial is None or not asked["topics"] or asked["acks"] == 0:
        return await handler.run(call, asked)
    topic = await _name(call, asked["topics"][0])
    sent = [bytes(each["records"] or b"") for each in asked["topics"][0]["partitions"]]
    content = [batch[batches.HEADER_SIZE :] for batch in sent]
    request = trial.note("Produce", topic, trial.origins.get((PRODUCER, topic)), content)
    request.is_write = request.is_plain_write = True
    if request.meets(_FAILED):
        raise KafkaError(Code.UNKNOWN_SERVER_ERROR, INJECTED)
    codes = Code.NOT_LEADER_OR_FOLLOWER, Code.REQUEST_TIMED_OUT
    return await _write(request, handler, call, asked, codes, _STORED_TWICE)


async def _commit(stage: Stage, handler: Handler, call: Call, asked: Message) -> Message | None:
    trial = stage.trial
    if trial is None:
        return await handler.run(call, asked)
    request = _note(trial, handler, asked["group_id"], asked)
    if asked["member_id"] and request.meets(_REBALANCED):
        member = commands.Identity(asked["member_id"], asked.get("group_instance_id"))
        await call.broker.groups.run(asked["group_id"], commands.Leave([member]))
    codes = Code.COORDINATOR_LOAD_IN_PROGRESS, Code.COORDINATOR_NOT_AVAILABLE
    return await _write(request, handler, call, asked, codes)


async def _end(stage: Stage, handler: Handler, call: Call, asked: Message) -> Message | None:
    if stage.trial is None:
        return await handler.run(call, asked)
    request = _note(stage.trial, handler, asked["transactional_id"], asked)
    codes = Code.COORDINATOR_LOAD_IN_PROGRESS, Code.COORDINATOR_NOT_AVAILABLE
    return await _write(request, handler, call, asked, codes)


def _note(trial: Trial, handler: Handler, target: str, asked: Message) -> Request:
    origin = trial.origins.get(PRODUCER if "transactional_id" in asked else CONSUMER)
    return trial.note(handler.api.name, target, origin, asked)


async def _write(
    request: Request,
    handler: Handler,
    call: Call,
    asked: Message,
    codes: tuple[Code, Code],
    advice: str = "",
) -> Message | None:
    """Run a write; `codes` are its errors for a refusal and for an unknown outcome."""
    refusal, unknown = codes
    effect = request.meets(
        Effect("refused", f"is refused with {refusal.name}", signs=_signs(refusal)),
        Effect("lost", f"is applied but answered with {unknown.name}", advice, _signs(unknown)),
        Effect(
            "closed",
            "is applied but its connection closes before the answer",
            advice,
            (*CONNECTION_ERRORS, "_TRANSPORT", "_WAIT_COORD"),
        ),
    )
    if effect is None:
        return await handler.run(call, asked)
    if effect.kind == "refused":
        raise KafkaError(refusal, INJECTED)
    await lose_answer(handler, call, asked)
    if effect.kind == "lost":
        raise KafkaError(unknown, INJECTED)
    call.client.must_close = True
    return None


def _signs(code: Code) -> tuple[str, ...]:
    """Return the strings that identify an injected error code in a client's exception.

    Clients still know NOT_LEADER_OR_FOLLOWER by its former name.
    """
    return INJECTED, code.name.replace("_OR_FOLLOWER", "")


async def _fetch(stage: Stage, handler: Handler, call: Call, asked: Message) -> Message | None:
    answer = await handler.run(call, asked)
    trial, topics = stage.trial, (answer or {}).get("topics", [])
    filled = [(t, each) for t in topics for each in t["partitions"] if each.get("records")]
    if trial is None or not filled:
        return answer
    (topic, first), *others = filled
    request = trial.note("Fetch", await _name(call, topic), trial.origins.get(POLLER))
    request.is_lease = True  # The records come again only to the group's next consumer.
    (header, batch), *later = batches.split(b"".join(first["records"]))
    is_data = header.record_count > 0 and not header.attributes & batches.CONTROL
    effects = [_SHORT] if is_data and (others or later) else []
    effect = request.meets(*effects, *([_REORDERED] if others else []))
    if effect is _SHORT:
        first["records"] = [batch]
        for _, each in others:
            each["records"] = []
    elif effect is _REORDERED:
        first["records"] = []  # It comes with the next fetch, after the others.
    return answer


async def _name(call: Call, topic: Message) -> str:
    """Return the name of a topic, which newer versions give by its id."""
    if isinstance(topic["name"], str):
        return topic["name"]
    found = await call.broker.topics.find_by_id([topic["name"]])
    return next((each.name for each in found.values()), "")


_APIS: dict[str, Serve] = {
    "Produce": _produce,
    "Fetch": _fetch,
    "OffsetCommit": _commit,
    "TxnOffsetCommit": _commit,
    "EndTxn": _end,
}
