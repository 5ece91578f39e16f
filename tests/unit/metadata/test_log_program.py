"""The log's programs on the rows of one partition: append, refuse, read, in bounded space."""

from anel.data.log_entry import (
    DIGEST_SIZE,
    EntryKind,
    LogEntry,
    Position,
    Snapshot,
    Voter,
    beginning,
    configuration_body,
    decode_entry,
    encode_entry,
    encode_snapshot,
)
from anel.data.mutation import merge_record
from anel.data.schema.schema_state import Stamp
from anel.env import NodeId
from anel.limits import LOG_SLOTS
from anel.metadata import log_program
from anel.metadata.log_program import LogOutcome, LogResult, answer_of, evaluate, head_in
from anel.programs.program import Language, Moment, Program

NODE = NodeId(bytes(16))
BEGIN = beginning([Voter(NODE)])


def entry(name: str, kind: int = EntryKind.SCHEMA, body: bytes = b"") -> bytes:
    return encode_entry(LogEntry(kind, Stamp(1, NODE), name, body))


class Partition:
    """The rows of one partition."""

    def __init__(self) -> None:
        self.rows: dict[bytes, bytes] = {}
        self.now = 0

    def run(self, program: Program) -> LogResult:
        assert program.language is Language.LOG
        self.now += 1
        rows = {suffix: self.rows.get(suffix, b"") for suffix in program.suffixes}
        outcome = evaluate(program.payload, rows, Moment(self.now, 0, 0))
        assert program.writes or not outcome.records
        for suffix, value in outcome.records:
            assert suffix in program.suffixes
            self.rows[suffix] = merge_record(suffix, self.rows.get(suffix, b""), value)
        return answer_of(outcome.answer)

    def append(self, position: Position, name: str) -> tuple[LogResult, Position]:
        """Append an entry, with a snapshot when one is asked for."""
        data = entry(name)
        answer = self.run(log_program.append(position, data))
        if answer.verdict == LogOutcome.FULL:
            snapshot = encode_snapshot(Snapshot(position, {2: name.encode()}))
            answer = self.run(log_program.append(position, data, snapshot))
        if answer.verdict == LogOutcome.DONE:
            position = position.after(data, decode_entry(data))
        return answer, position

    def names(self, after: int, count: int = LOG_SLOTS) -> list[str]:
        answer = self.run(log_program.read_entries(BEGIN.configuration, after, count))
        return [decode_entry(data).summary for data in answer.entries]


def filled(count: int) -> tuple[Partition, Position]:
    partition, position = Partition(), BEGIN
    for number in range(count):
        answer, position = partition.append(position, f"e{number + 1}")
        assert (answer.verdict, answer.head.last) == (LogOutcome.DONE, number + 1)
    return partition, position


def test_entries_follow_each_other_and_the_head_has_their_digest() -> None:
    partition, position = filled(3)
    assert partition.names(0) == ["e1", "e2", "e3"]
    assert partition.names(2) == ["e3"]
    assert partition.names(3) == []
    assert partition.names(0, count=2) == ["e1", "e2"]
    head = head_in(partition.rows[log_program.HEAD])
    assert head is not None
    assert (head.last, head.digest) == (3, position.digest)


def test_who_does_not_know_all_entries_appends_nothing() -> None:
    partition, _ = filled(2)
    before = dict(partition.rows)
    answer, _ = partition.append(BEGIN, "late")
    assert (answer.verdict, answer.head.last) == (LogOutcome.BEHIND, 2)
    assert partition.rows == before


def test_an_append_that_is_repeated_stands_once() -> None:
    partition, _ = filled(0)
    assert partition.append(BEGIN, "e1")[0].verdict == LogOutcome.DONE
    assert partition.append(BEGIN, "e1")[0].verdict == LogOutcome.BEHIND
    assert partition.names(0) == ["e1"]


def test_another_history_of_the_same_length_is_refused() -> None:
    partition, position = filled(2)
    other = Position(2, b"x" * DIGEST_SIZE, 0, position.configurations)
    assert partition.append(other, "e3")[0].verdict == LogOutcome.DIFFERENT
    ahead = Position(5, position.digest, 0, position.configurations)
    assert partition.append(ahead, "e6")[0].verdict == LogOutcome.DIFFERENT


def test_the_partition_stays_small_and_old_entries_are_in_the_snapshot() -> None:
    partition, _ = filled(3 * LOG_SLOTS)
    assert len(partition.rows) == LOG_SLOTS + 2
    last = 3 * LOG_SLOTS
    assert partition.names(last - LOG_SLOTS)[0] == f"e{last - LOG_SLOTS + 1}"
    assert partition.names(0) == []
    answer = partition.run(log_program.read_snapshot(BEGIN.configuration))
    assert answer.snapshot
    assert last - LOG_SLOTS <= answer.head.base < last
    assert len(partition.names(answer.head.base)) == last - answer.head.base


def test_large_entries_ask_for_a_snapshot_sooner(monkeypatch: object) -> None:
    monkeypatch.setattr(log_program, "LOG_WINDOW_BYTES_MAX", 10)  # type: ignore[attr-defined]
    partition, position = filled(1)
    answer = partition.run(log_program.append(position, entry("e2")))
    assert answer.verdict == LogOutcome.FULL


def test_an_entry_that_names_voters_is_the_last_of_its_partition() -> None:
    partition, position = filled(1)
    body = configuration_body([Voter(NodeId(b"other" + bytes(11)))])
    data = entry("voters", EntryKind.CONFIGURATION, body)
    answer = partition.run(log_program.append(position, data))
    assert (answer.verdict, answer.head.is_sealed) == (LogOutcome.DONE, True)
    after = position.after(data, decode_entry(data))
    stubborn = Position(after.index, after.digest, 0, position.configurations)
    assert partition.append(stubborn, "e3")[0].verdict == LogOutcome.SEALED
    new = Partition()
    answer, _ = new.append(after, "e3")
    assert (answer.verdict, answer.head.last) == (LogOutcome.DONE, 3)
    made = after.configuration
    told = new.run(log_program.read_entries(made, 2, 8))
    assert [decode_entry(each).summary for each in told.entries] == ["e3"]
    assert new.run(log_program.read_entries(made, 0, 8)).entries == []


def test_an_empty_partition_is_read_as_empty() -> None:
    answer = Partition().run(log_program.read_entries(BEGIN.configuration, 0, 4))
    assert (answer.head.last, answer.entries) == (0, [])
    assert Partition().run(log_program.read_snapshot(BEGIN.configuration)).snapshot == b""
