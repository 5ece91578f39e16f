"""Creates topics, produces records and resets offsets from the console (`doors.kit.console.actions`)."""

import struct
from collections.abc import Sequence
from datetime import UTC, datetime

from anel.doors.kafka.apis.metadata import METADATA
from anel.doors.kafka.apis.offsets import EARLIEST, LATEST, LIST_OFFSETS
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.apis.topics import CREATE_TOPICS
from anel.doors.kafka.broker import Broker, Call, Client
from anel.doors.kafka.codec import Api, MalformedError, Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.groups.apis import OFFSET_COMMIT
from anel.doors.kafka.logs import batches, records
from anel.doors.kit.console.actions import Action, Done, Field, Submission, pairs_field
from anel.doors.kit.views import cell, name_bytes
from anel.errors import AnelError, InvalidRequest, NotAuthorised, RequestFailed
from anel.security.permissions import Kind, Permission

_POSITIONS = ("the beginning", "the end", "a time")
_IN_USE = "Offsets can be reset only while the group has no members. Stop its consumers first."
_DENIALS = (Code.TOPIC_AUTHORIZATION_FAILED, Code.GROUP_AUTHORIZATION_FAILED)
_UNDECIDED = (  # These leave open whether the request took effect.
    *(Code.REQUEST_TIMED_OUT, Code.NOT_LEADER_OR_FOLLOWER, Code.UNKNOWN_SERVER_ERROR),
    *(Code.COORDINATOR_LOAD_IN_PROGRESS, Code.COORDINATOR_NOT_AVAILABLE, Code.NOT_COORDINATOR),
)
CREATE_TOPIC = Action(
    "create",
    "Create topic",
    fields=[
        Field("topic", "Name"),
        Field("partitions", "Partitions", "number", "1"),
        pairs_field("settings", "Settings"),
    ],
    needs=(Permission.CREATE, Kind.KAFKA_TOPIC),
)


def of_topic(name: str, partition: str = "") -> list[Action]:
    hint = "By default the key decides, as in Kafka's Java client."
    fields = [
        Field("key", "Key", hint=r"\xNN stands for any byte.", is_optional=True),
        Field("value", "Value", "bytes", when=("is_tombstone", "")),
        Field("is_tombstone", "Send a tombstone instead", "check"),
        pairs_field("headers", "Headers"),
        Field("partition", "Partition", "number", partition, hint, is_optional=True),
    ]
    needs = Permission.MODIFY, Kind.KAFKA_TOPIC.path(name)
    return [Action("produce", "Produce", {"topic": name}, fields, needs=needs)]


def of_group(group_id: str, topics: Sequence[str], *, has_members: bool) -> list[Action]:
    if not topics:
        return []
    fields = [
        Field("topic", "Topic", choices=topics),
        Field("position", "Move to", choices=_POSITIONS),
        Field("time", "Time in UTC", "time", when=("position", _POSITIONS[-1])),
    ]
    warning = (
        f"The offsets of “{cell(group_id)}” in all partitions of the topic will be overwritten, "
        "so that its consumers repeat or skip records."
    )
    return [
        Action(
            "reset",
            "Reset offsets",
            {"group": group_id},
            fields,
            warning,
            _IN_USE * has_members,
        )
    ]


async def _create(broker: Broker, form: Submission) -> Done:
    topic = {
        "name": form.text("topic"),
        "wanted_partitions": form.number("partitions", 1),
        "wanted_replication_factor": -1,
        "settings": [{"name": name, "value": value} for name, value in form.pairs("settings")],
    }
    _check([await _ask(broker, form, CREATE_TOPICS, {"topics": [topic]})])
    return Done("The topic was created.", [form.text("topic")])


async def _produce(broker: Broker, form: Submission) -> Done:
    key = name_bytes(form.optional("key")) or None
    value = None if form.optional("is_tombstone") else name_bytes(form.text("value"))
    headers = [(name.encode(), text.encode()) for name, text in form.pairs("headers")]
    record = records.Record(
        0, broker.backend.now_ms(), key, value, records.pack_headers(headers)
    )
    if form.optional("partition"):
        index = form.number("partition")
    else:
        index = (murmur2(key or broker.draw(4)) & 0x7FFFFFFF) % await _partition_count(
            broker, form
        )
    partition = {"index": index, "records": records.pack(batches.Header(), [record])}
    (stored,) = await _on_partitions(broker, form, PRODUCE, [partition], acks=-1)
    return Done(f"The record has offset {stored['base_offset']} in partition {index}.")


def murmur2(data: bytes) -> int:
    """Return Appleby's MurmurHash2, with the seed of Kafka's default partitioner."""
    factor, mask, whole = 0x5BD1E995, 0xFFFFFFFF, len(data) & ~3
    state = 0x9747B28C ^ len(data)
    for (word,) in struct.iter_unpack("<I", data[:whole]):
        mixed = word * factor & mask
        state = (state * factor ^ (mixed ^ mixed >> 24) * factor) & mask
    if data[whole:]:
        state = (state ^ int.from_bytes(data[whole:], "little")) * factor & mask
    state = (state ^ state >> 13) * factor & mask
    return state ^ state >> 15


async def _reset(broker: Broker, form: Submission) -> Done:
    position, count = form.choice("position", _POSITIONS), await _partition_count(broker, form)

    async def offsets_at(timestamp: int) -> dict[int, int]:
        asked = [{"index": index, "wanted_timestamp": timestamp} for index in range(count)]
        found = await _on_partitions(broker, form, LIST_OFFSETS, asked)
        return {each["index"]: each["offset"] for each in found if "offset" in each}

    offsets = await offsets_at(EARLIEST if position == _POSITIONS[0] else LATEST)
    if position == _POSITIONS[-1]:
        # A partition with no record after that time stays at its end.
        offsets |= await offsets_at(_time_ms(form.text("time")))
    commits = [
        {"partition_index": index, "committed_offset": offset}
        for index, offset in offsets.items()
    ]
    # The group accepts a commit without a generation only while it has no members.
    await _on_partitions(
        broker, form, OFFSET_COMMIT, commits, group_id=form.text("group"), generation_id=-1
    )
    return Done("The offsets were reset.")


def _time_ms(text: str) -> int:
    try:
        time = datetime.fromisoformat(text)
    except ValueError:
        raise InvalidRequest(
            f"invalid time {text[:40]!r}; write it as 2030-12-31T23:59"
        ) from None
    return max(round(time.replace(tzinfo=time.tzinfo or UTC).timestamp() * 1000), 0)


async def _partition_count(broker: Broker, form: Submission) -> int:
    request = {"topics": [{"name": form.text("topic")}], "allow_auto_topic_creation": False}
    topic = await _ask(broker, form, METADATA, request)
    _check([topic])
    return len(topic["partitions"])


async def _on_partitions(
    broker: Broker, form: Submission, api: Api, partitions: Sequence[Message], **more: object
) -> list[Message]:
    request = {"topics": [{"name": form.text("topic"), "partitions": partitions}], **more}
    answers: list[Message] = (await _ask(broker, form, api, request))["partitions"]
    _check(answers)
    return answers


async def _ask(broker: Broker, form: Submission, api: Api, request: Message) -> Message:
    """Pass a request about one topic to its handler, and return the answer for that topic."""
    version = api.usual_version
    call = Call(broker, Client(form.address, form.principal), version, "console", lambda: None)
    try:
        # The codec fills in the defaults, and applies the limits of a client's request.
        request = api.request.decode(version, b"".join(api.request.encode(version, request)))
        broker.check_ring()
        response = await broker.handlers[api.key].run(call, request)
    except MalformedError as error:
        raise InvalidRequest(f"invalid request: {error}") from None
    except KafkaError as error:
        raise _converted(error.code, error.message) from None
    assert response is not None
    topic: Message = response["topics"][0]
    return topic


def _check(answers: Sequence[Message]) -> None:
    if failed := [each for each in answers if each.get("error_code")]:
        error = _converted(failed[0]["error_code"], failed[0].get("error_message"))
        raise (
            error
            if len(failed) == len(answers)
            else RequestFailed(f"some partitions failed with {error.text}")
        )


def _converted(code: int, message: str | None) -> AnelError:
    kind = (
        NotAuthorised
        if code in _DENIALS
        else RequestFailed
        if code in _UNDECIDED
        else InvalidRequest
    )
    message = _IN_USE if code == Code.UNKNOWN_MEMBER_ID else message
    return kind(f"{Code(code).name}: {message}" if message else Code(code).name)


TOPIC_ACTIONS = {"create": _create, "produce": _produce}
GROUP_ACTIONS = {"reset": _reset}
