"""Records clients' reads and writes, and checks them against the ring's guarantees.

Every write of a run has a unique value, so each read identifies the write that it saw. These
guarantees are checked for a plain (last-write-wins) table that is written and read at QUORUM:

    no invented value     a read returns the value of a write that began before the read ended
    no stale read         no acknowledged write lies wholly between that write and the read
    monotonic reads       a later read sees no write that lies wholly before one seen earlier
    exact expiry          a value with a time to live is visible until it expires by the
                          coordinator's clock, and never afterwards
    no lost write         at the end, replicas hold nothing older than an acknowledged write

"Older" refers to real time: write A is older than B if A ended before B began. Writes whose
outcome is unknown never end. At ONE and in first-copy mode only the first and the last
guarantee apply, and the last one ignores order: the value must come from some write, and a key
with an acknowledged write must not be empty unless a deletion could have emptied it.
"""

from dataclasses import dataclass, field

NEVER = 1 << 62


@dataclass(slots=True)
class Write:
    """One write of one key; `value` None is a deletion. Times in virtual nanoseconds."""

    key: bytes
    value: bytes | None
    began: int
    ended: int = NEVER
    acknowledged: bool = False
    refused: bool = False  # The error promised that nothing was done.
    expires_ms: int = 0  # Wall clock, milliseconds; 0: never.
    timestamp: int = 0  # The client's; 0: the server stamped it.
    through: int = -1  # The index of the coordinator's machine, for the transcript.


@dataclass(slots=True)
class Read:
    """One read of one key that was answered."""

    key: bytes
    value: bytes | None
    began: int
    ended: int
    now_began_ms: int = 0  # The coordinator's wall clock at both ends; it may jump back.
    now_ended_ms: int = 0
    through: int = -1

    @property
    def earliest_ms(self) -> int:
        """The earlier of the two clock readings; a value that expired by then must be hidden."""
        return min(self.now_began_ms, self.now_ended_ms)

    @property
    def latest_ms(self) -> int:
        """The later of the two clock readings; a value that expires after it must be visible."""
        return max(self.now_began_ms, self.now_ended_ms)


@dataclass(slots=True)
class History:
    """All client operations of one run."""

    writes: list[Write] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)
    unavailable: int = 0
    timeouts: int = 0

    def acknowledged(self) -> int:
        """Count the acknowledged writes."""
        return sum(write.acknowledged for write in self.writes)


def _rank(write: Write) -> tuple[int, bool]:
    """Order writes with client timestamps: the greatest wins, and a deletion wins a tie."""
    return write.timestamp, write.value is None


class HistoryChecker:
    """Checks the reads and the final state of a `History` against its writes."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._by_key: dict[bytes, list[Write]] = {}
        for write in history.writes:
            self._by_key.setdefault(write.key, []).append(write)

    def reads(self) -> list[str]:
        """Return one complaint for each read that violates a guarantee."""
        complaints = []
        by_key: dict[bytes, list[Read]] = {}
        for read in self._history.reads:
            by_key.setdefault(read.key, []).append(read)
            complaint = self._judge(read, "a read")
            if complaint is not None:
                complaints.append(complaint)
        for reads in by_key.values():
            complaints += self._going_back(reads)
        return complaints

    def final(self, held: dict[bytes, bytes | None], now_ms: int) -> list[str]:
        """Return complaints about the values that replicas hold after the liveness phase."""
        complaints = []
        for key in self._by_key:
            last = Read(key, held.get(key), NEVER - 1, NEVER, now_ms, now_ms)
            complaint = self._judge(last, "the final state")
            if complaint is not None:
                complaints.append(complaint)
        return complaints

    def final_unordered(self, held: dict[bytes, bytes | None]) -> list[str]:
        """Like `final`, for levels without ordering: find only lost and invented values."""
        complaints = []
        for key, writes in self._by_key.items():
            value = held.get(key)
            acknowledged = any(w.acknowledged and w.value is not None for w in writes)
            deleted = any((w.value is None or w.expires_ms) and not w.refused for w in writes)
            if value is None and acknowledged and not deleted:
                complaints.append(f"key {key!r}: every acknowledged write was lost")
            if value is not None and not any(w.value == value for w in writes):
                complaints.append(f"key {key!r}: {value!r} comes from nowhere")
        return complaints

    def final_by_timestamp(self, held: dict[bytes, bytes | None]) -> list[str]:
        """Like `final`, for client timestamps: the greatest wins, and a deletion wins a tie."""
        complaints = []
        for key, writes in self._by_key.items():
            value = held.get(key)
            done = [write for write in writes if write.acknowledged]
            if not done:
                continue
            last = max(done, key=_rank)
            if not any(
                write.value == value and _rank(write) >= _rank(last)
                for write in writes
                if not write.refused
            ):
                complaints.append(
                    f"key {key!r}: the final state is {value!r}, and {last.value!r} at "
                    f"{last.timestamp} was acknowledged"
                )
        return complaints

    def by_timestamp(self, held: dict[bytes, bytes | None], now_ms: int) -> list[str]:
        """Like `reads` and `final`, for client timestamps, in whichever order the writes arrived.

        No read may see a write that loses to one that was acknowledged before the read began.
        """
        final = [
            Read(key, held.get(key), NEVER - 1, NEVER, now_ms, now_ms) for key in self._by_key
        ]
        complaints = []
        for read in (*self._history.reads, *final):
            what = f"key {read.key!r}: {'the end' if read.ended == NEVER else 'a read'} saw"
            writes = self._by_key.get(read.key, [])
            earlier = [each for each in writes if each.acknowledged and each.ended < read.began]
            winner = max(earlier, key=_rank, default=None)
            sources = [
                each
                for each in self._sources(read)
                if read.value is None or not 0 < each.expires_ms <= read.earliest_ms
            ]
            if read.value is not None and not sources:
                complaints.append(
                    f"{what} {read.value!r}, which had expired or was not written"
                )
            elif winner is not None and all(_rank(each) < _rank(winner) for each in sources):
                complaints.append(
                    f"{what} {read.value!r}, which loses to {winner.value!r} at {winner.timestamp}"
                )
        return complaints

    def _sources(self, read: Read) -> list[Write]:
        # The writes that the read may have seen. To a reader, an expired value is a deletion.
        return [
            write
            for write in self._by_key.get(read.key, [])
            if write.began <= read.ended
            and not write.refused
            and (
                write.value == read.value
                or (read.value is None and 0 < write.expires_ms <= read.latest_ms)
            )
        ]

    def _judge(self, read: Read, what: str) -> str | None:
        key, value = read.key, read.value
        sources = self._sources(read)
        if value is not None:
            if not sources:
                return f"key {key!r}: {what} saw {value!r}, which comes from nowhere"
            if all(0 < write.expires_ms <= read.earliest_ms for write in sources):
                return f"key {key!r}: {what} saw {value!r}, which had expired"
        # Without a source an absent value stems from the time before the first write.
        born = max((write.ended for write in sources), default=-1)
        newer = [
            write
            for write in self._by_key.get(key, [])
            if write.acknowledged and write.ended < read.began and write.began > born
        ]
        if newer and born != NEVER:
            last = max(newer, key=lambda write: write.began)
            return (
                f"key {key!r}: {what} saw {value!r}, older than {last.value!r}, "
                f"acknowledged at {last.ended / 1e6:.1f} ms"
            )
        return None

    def _going_back(self, reads: list[Read]) -> list[str]:
        complaints = []
        seen: list[tuple[int, Read, Write]] = []
        for read in sorted(reads, key=lambda read: read.began):
            sources = self._sources(read)
            born = max((write.ended for write in sources), default=-1)
            for ended, earlier, write in seen:
                if ended < read.began and born < write.began:
                    complaints.append(
                        f"key {read.key!r}: a read saw {read.value!r} although an earlier one "
                        f"saw {earlier.value!r}, written later"
                    )
                    break
            if read.value is not None and len(sources) == 1:
                seen.append((read.ended, read, sources[0]))
        return complaints
