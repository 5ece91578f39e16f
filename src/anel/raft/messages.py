"""The messages between the members of groups, packed by hand.

All that a node sends a peer in one tick leaves as one frame (`anel.internode.frame`), whatever
groups it is about. The eight bytes after a message's type, where others have a request's id,
name the group::

    VOTE       group(8) term(8) last_term(8) last(8) asks_first(1)
    VOTED      group(8) term(8) asks_first(1) is_granted(1) own_term(8)
    APPEND     group(8) term(8) before(8) before_term(8) committed(8) entry
    APPENDED   group(8) term(8) index(8) is_taken(1) applied(8)    all of it is on disk;
                                                           is_taken 2: its rows are lacking
    BEAT       0(8) {group(8) term(8) committed(8) question(8)}    all that one node leads
    HEARD      0(8) {group(8) term(8) question(8) matched(8) applied(8)}
    YIELD      group(8) term(8)                            ask for votes now
    PAGE       group(8) term(8) copy(8) number(4) kind(1) rest        see `copying`
    PAGED      group(8) term(8) copy(8) number(4) rest
    ASK        stamp(8) asker(8) attempt(1) language(1) flags(1) prefix suffixes payload
    ANSWER     stamp(8) attempt(1) reply(1) rest
    MEET       group(8) group?                             who is in it? Answered by the same
    TAKE, TOOK                                             see `handover`

    entry      term(8) stamp(8) item*                                  as `log` keeps it
    item       stamp(8) asker(8) sizes(4+4) count(4) answer prefix {sizes(4+4) suffix row}

An item is what one program changed. Its first sixteen bytes are the program's id, and its
answer is kept with it. A step of `holding` is the only item of its entry: it has no prefix, and
the step is in the place of an answer.
"""

from collections.abc import Sequence
from enum import IntEnum
from struct import Struct
from typing import NamedTuple, TypeAlias

import msgspec

from anel.data.consistency import ConsistencyLevel
from anel.errors import CorruptData
from anel.internode.messages import MessageType
from anel.programs.program import Language, Program
from anel.raft.ranges.ownership import Group, Step
from anel.storage.store import Record

VOTE = Struct(">BQQQQB")
VOTE_REPLY = Struct(">BQQBBQ")
APPEND = Struct(">BQQQQQ")
APPEND_REPLY = Struct(">BQQQBQ")
HEARTBEAT = Struct(">BQ")
HEARTBEAT_PART = Struct(">QQQQ")
HEARTBEAT_REPLY_PART = Struct(">QQQQQ")
TIMEOUT_NOW = Struct(">BQQ")
SNAPSHOT = Struct(">BQQQIB")
SNAPSHOT_REPLY = Struct(">BQQQI")
REQUEST = Struct(">BQQBBBIH")  # To the size of the prefix and the number of suffixes.
RESPONSE = Struct(">BQBB")
LACKS_ROWS = 2
ENTRY = Struct(">QQ")
ITEM = Struct(">QQIII")
ROW = Struct(">II")
_SIZE = Struct(">I")

ProgramId: TypeAlias = tuple[int, int]
"""When a program was asked, by the asking node's clock, and which life of a node asked."""


class Reply(IntEnum):
    """What came of an ASK. Between nodes: never renumber."""

    DONE = 0  # The answer follows. Of a program asked again it is believed only if
    LOGGED = 1  # it was logged: this one was.
    NOT_LEADER = 2  # Nothing was done; who leads, if known, follows.
    UNKNOWN = 3  # It may be done yet: ask again.
    TOO_OLD = 4  # Nothing was done now; whether before is forgotten.
    FAILED = 5  # Nothing was done; why follows.


class ClientRequest(NamedTuple):
    """ASK taken apart.

    Attributes:
        id: The same each time that the program is sent.
        attempt: Which time it is; the answer repeats it.
        is_again: An earlier attempt was not answered, and may have been run.
        program: What to run.
        commit_level: Of a plain table: at how many replicas it must be before it is answered.
    """

    id: ProgramId
    attempt: int
    is_retry: bool
    program: Program
    commit_level: ConsistencyLevel = ConsistencyLevel.QUORUM


_WRITES = 1
_RETRY = 2
_LEVEL_AT = 2  # Flags above these.
_LANGUAGES = {int(language): language for language in Language}
_LEVELS = {int(level): level for level in ConsistencyLevel}


def pack_request(request: ClientRequest) -> bytes:
    """Build ASK."""
    language, prefix, suffixes, payload, writes, _ = request.program
    stamp, client_id = request.id
    flags = _WRITES * writes + _RETRY * request.is_retry + (request.commit_level << _LEVEL_AT)
    head = REQUEST.pack(
        MessageType.GROUP_REQUEST,
        stamp,
        client_id,
        request.attempt & 0xFF,
        language,
        flags,
        len(prefix),
        len(suffixes),
    )
    parts = [head, prefix]
    for suffix in suffixes:
        parts += (_SIZE.pack(len(suffix)), suffix)
    parts.append(payload)
    return b"".join(parts)


def unpack_request(data: bytes) -> ClientRequest:
    """Read ASK."""
    _, stamp, client_id, attempt, language, flags, size, count = REQUEST.unpack_from(data)
    at = REQUEST.size + size
    prefix = data[REQUEST.size : at]
    suffixes = []
    for _ in range(count):
        end = at + 4 + _SIZE.unpack_from(data, at)[0]
        suffixes.append(data[at + 4 : end])
        at = end
    program = Program(
        _LANGUAGES[language], prefix, tuple(suffixes), data[at:], bool(flags & _WRITES)
    )
    level = _LEVELS[flags >> _LEVEL_AT]
    return ClientRequest((stamp, client_id), attempt, bool(flags & _RETRY), program, level)


Item: TypeAlias = tuple[ProgramId, bytes, bytes, Sequence[Record]]
"""What one program changed: its id, its answer, its partition's prefix, and the rows there."""


def pack_item(item: Item) -> bytes:
    """Build the item of one program."""
    (stamp, client_id), result, prefix, records = item
    head = ITEM.pack(stamp, client_id, len(result), len(prefix), len(records))
    parts = [head, result, prefix]
    for suffix, value in records:
        parts += (ROW.pack(len(suffix), len(value)), suffix, value)
    return b"".join(parts)


def items_in(entry: bytes) -> list[Item]:
    """Take an entry apart.

    Raises:
        CorruptData: The bytes do not add up.
    """
    at, end = ENTRY.size, len(entry)
    items: list[Item] = []
    while at < end:
        stamp, client_id, result_size, prefix_size, count = ITEM.unpack_from(entry, at)
        prefix_at = at + ITEM.size + result_size
        result = entry[at + ITEM.size : prefix_at]
        at = prefix_at + prefix_size
        prefix = entry[prefix_at:at]
        records = []
        for _ in range(count):
            suffix_size, size = ROW.unpack_from(entry, at)
            value_at = at + 8 + suffix_size
            suffix = entry[at + 8 : value_at]
            at = value_at + size
            records.append((suffix, entry[value_at:at]))
        items.append(((stamp, client_id), result, prefix, records))
    if at != end:
        raise CorruptData("an entry of a group's log does not add up")
    return items


class GroupInfo(msgspec.Struct, frozen=True, array_like=True):
    """MEET: who is in a group, or the question."""

    group: Group | None = None


_PREFIX_SIZE = slice(ENTRY.size + 20, ENTRY.size + 24)  # Of an entry's first item.
_steps = msgspec.msgpack.Decoder(Step)


def pack_step(step: Step) -> bytes:
    """Build the only item of an entry that changes what its group has."""
    return pack_item(((0, 0), msgspec.msgpack.encode(step), b"", ()))


def step_in(entry: bytes) -> Step | None:
    """Return the step that an entry consists of; None for programs, or nothing."""
    return _steps.decode(items_in(entry)[0][1]) if entry[_PREFIX_SIZE] == b"\0\0\0\0" else None
