"""What the ring's own log is made of: entries, where a node stands in it, and who decides it.

::

    entry          one decision: kind, stamp, a line for people, a body in the kind's own form
    configuration  the nodes that vote on entries, from one entry on; the entry that names the
                   next one is the last that this one decides (the old partition is sealed)
    position       up to where a node knows the log, and a digest over all entries up to there:
                   two nodes at one index have one digest, or one of them has skipped something

The log is totally ordered; `anel.metadata.log` says how, decision 0017 why.

Source: CORRECTNESS 20; Lamport, Malkhi and Zhou, "Reconfiguring a State Machine" (2010).
"""

from collections.abc import Sequence
from enum import IntEnum
from hashlib import blake2b
from typing import NamedTuple

import msgspec

from anel.data.mutation import prefix_of
from anel.data.schema.schema_state import Stamp
from anel.env import NodeId
from anel.errors import CorruptData, UnknownFormat

FORMAT = 1  # Of entries and snapshots, on disk and between nodes: never renumber.
DIGEST_SIZE = 16
LOG_TABLE_ID = blake2b(b"anel ring log", digest_size=16).digest()  # On disk: never change.
_KEPT = (
    8  # Former configurations: a node further behind is told by others, not by the old ones.
)


class EntryKind(IntEnum):
    """What an entry decides. On disk and between nodes since format 1: never renumber.

    A node that meets a kind it does not know stops there: to skip it would be to differ.
    """

    CONFIGURATION = 1
    SCHEMA = 2
    RING = 3  # The next view of the ring, whole.
    ROLES = 4  # Roles as they are from now on; only once all nodes know `Feature.ROLES`.
    GROUPS = 5  # Keyspaces that Raft groups agree on; only in rings that agree so.


class LogEntry(msgspec.Struct, frozen=True, array_like=True):
    """One decision.

    Attributes:
        kind: An `EntryKind`, or a later release's.
        stamp: When and by whom it was proposed; later than all entries before it.
        summary: What it does, for people.
        body: What it does, in the kind's own form.
    """

    kind: int
    stamp: Stamp
    summary: str
    body: bytes


class Voter(NamedTuple):
    """A node that votes.

    Attributes:
        node: Its id.
        store: Which of its stores, for one that lost a disk forgot its promises: empty for the
            first one it had.
    """

    node: NodeId
    store: bytes = b""


class Configuration(msgspec.Struct, frozen=True, array_like=True):
    """Who votes, from one entry on.

    Attributes:
        number: 0 for the first.
        start: The entry that made it, 0 for none: the first entry it decides comes after.
        digest: Of the log up to there.
        voters: In order of node id. A majority of them decides.
    """

    number: int
    start: int
    digest: bytes
    voters: tuple[Voter, ...]

    @property
    def nodes(self) -> tuple[NodeId, ...]:
        """Their node ids."""
        return tuple(voter.node for voter in self.voters)

    @property
    def required(self) -> int:
        """How many decide."""
        return len(self.voters) // 2 + 1

    @property
    def prefix(self) -> bytes:
        """Where its partition lies in the stores of its voters: each has one of its own."""
        return prefix_of(LOG_TABLE_ID, 0, self.number.to_bytes(4, "big"))

    def store_of(self, node: NodeId) -> bytes | None:
        """Tell with which store a node votes; None for one that does not."""
        return next((voter.store for voter in self.voters if voter.node == node), None)


class Position(msgspec.Struct, frozen=True, array_like=True):
    """Up to where a node knows the log.

    Attributes:
        index: Of the last entry it has applied; 0 for none.
        digest: Over all entries up to there.
        at: The time of the last entry's stamp.
        configurations: The present one last, some former ones before it.
    """

    index: int
    digest: bytes
    at: int
    configurations: tuple[Configuration, ...]

    @property
    def configuration(self) -> Configuration:
        """Who votes now."""
        return self.configurations[-1]

    def after(self, data: bytes, entry: LogEntry) -> "Position":
        """Return the position after one more entry, given as bytes and taken apart.

        Raises:
            CorruptData: It names other voters, and its body is no list of some.
        """
        index, digest = self.index + 1, chained(self.digest, data)
        configurations = self.configurations
        if entry.kind == EntryKind.CONFIGURATION:
            voters = _voters(entry.body)
            made = Configuration(self.configuration.number + 1, index, digest, voters)
            configurations = (*configurations[-_KEPT:], made)
        return Position(index, digest, max(self.at, entry.stamp.at), configurations)


class Snapshot(msgspec.Struct, frozen=True, array_like=True):
    """The state after an entry, for who has missed what came before it.

    Attributes:
        position: After which entry.
        states: By `EntryKind`, what the entries of that kind amount to. SCHEMA may be missing,
            where it is known otherwise; ROLES and GROUPS are, while there has been none.
    """

    position: Position
    states: dict[int, bytes] = {}


def beginning(voters: Sequence[Voter]) -> Position:
    """Return the position before the first entry."""
    ordered = tuple(sorted(voters))
    return Position(
        0, bytes(DIGEST_SIZE), 0, (Configuration(0, 0, bytes(DIGEST_SIZE), ordered),)
    )


def begun_anew(position: Position, voters: Sequence[Voter], leap: int) -> Position:
    """Return the position at which a log begins anew, its old voters being gone.

    Args:
        position: The last that is known of the old log.
        voters: Who votes from now on.
        leap: How far indexes and configurations move: past all that the old log can have had.
            Former configurations are forgotten, so that nobody votes in them any more.
    """
    index, number = position.index + leap, position.configuration.number + leap
    digest = chained(position.digest, index.to_bytes(8, "big") + configuration_body(voters))
    made = Configuration(number, index, digest, tuple(sorted(voters)))
    return Position(index, digest, position.at, (made,))


def chained(digest: bytes, data: bytes) -> bytes:
    """Return the digest over a log that is one entry longer."""
    return blake2b(digest + data, digest_size=DIGEST_SIZE).digest()


def configuration_body(voters: Sequence[Voter]) -> bytes:
    """Write the body of a CONFIGURATION entry."""
    return msgspec.msgpack.encode(sorted(voters))


def _voters(body: bytes) -> tuple[Voter, ...]:
    try:
        voters = msgspec.msgpack.decode(body, type=list[Voter])
    except msgspec.DecodeError as error:
        raise CorruptData(f"the voters of an entry cannot be read: {error}") from error
    if not voters:
        raise CorruptData("an entry names no voters")
    return tuple(voters)


_encoder = msgspec.msgpack.Encoder()
_entry_decoder = msgspec.msgpack.Decoder(LogEntry)
_snapshot_decoder = msgspec.msgpack.Decoder(Snapshot)
_FORMAT = bytes((FORMAT,))


def encode_entry(entry: LogEntry) -> bytes:
    """Write an entry."""
    return _FORMAT + _encoder.encode(entry)


def decode_entry(data: bytes) -> LogEntry:
    """Read an entry.

    Raises:
        UnknownFormat: A newer release wrote it.
        CorruptData: The bytes are no entry.
    """
    _check_format(data)
    try:
        return _entry_decoder.decode(data[1:])
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise CorruptData(f"an entry of the ring's log cannot be read: {error}") from error


def encode_snapshot(snapshot: Snapshot) -> bytes:
    """Write a snapshot."""
    return _FORMAT + _encoder.encode(snapshot)


def decode_snapshot(data: bytes) -> Snapshot:
    """Read a snapshot.

    Raises:
        UnknownFormat: A newer release wrote it.
        CorruptData: The bytes are no snapshot.
    """
    _check_format(data)
    try:
        snapshot = _snapshot_decoder.decode(data[1:])
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise CorruptData(f"a state of the ring's log cannot be read: {error}") from error
    if not snapshot.position.configurations:
        raise CorruptData("a state of the ring's log names no voters")
    return snapshot


def _check_format(data: bytes) -> None:
    if data[:1] != _FORMAT:
        raise UnknownFormat(
            f"format {data[0] if data else 'none'} of the ring's log is unknown; this release "
            f"reads format {FORMAT}: start the release that wrote it"
        )
