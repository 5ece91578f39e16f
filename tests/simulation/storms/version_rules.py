"""What clients may see of the versions of one key, given what they have done to it.

A version is known by its stamp. It *must* be seen if it existed before a read began and nothing
could have removed it before the read ended. It must not be seen if it was gone before the read
began. The current version is the newest that exists, and stamps follow real time.

Source: CORRECTNESS 30.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from anel.doors.kit.objects.records import NULL, Entry
from anel.simulation.checkers.sequential import NEVER


@dataclass
class Write:
    """A request that adds a version, or removes the one that is `named`.

    Attributes:
        etag: Of the object that it adds; empty for a marker.
        matching: The ETag that the current version had to have.
        result: The version that it has added or removed, if the answer has told.
    """

    began: int
    etag: str = ""
    named: str = ""
    matching: str = ""
    ended: int = NEVER
    result: Entry | None = None


class Read(NamedTuple):
    """The versions that a request has seen.

    Attributes:
        scope: "all", "current", "listed" (the current one unless it is a marker), or an id.
    """

    began: int
    ended: int
    scope: str
    seen: list[Entry]


@dataclass
class KeyHistory:
    """The requests on one key, and what its lifecycle rules allow.

    Attributes:
        kept: All but so many noncurrent versions may expire; None if none may.
        expires: The current version may expire, and a marker that is alone may go.
    """

    kept: int | None = None
    expires: bool = False
    may_be_suspended: bool = False
    writes: list[Write] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)

    def complaints(self, restored: list[Read] | None = None) -> Iterator[str]:
        """Judge the reads, or else those of a restored ring, which have the backup's times."""
        known = self._known()
        yield from self._judge_writes(known)
        for read in self.reads if restored is None else restored:
            yield from self._judge_read(read, known)

    def _known(self) -> dict[int, tuple[int, Entry]]:
        """Return every version by its stamp, with the time by which it had come to exist."""
        sightings = [(each.ended, each.result) for each in self._additions() if each.result]
        sightings += ((read.ended, entry) for read in self.reads for entry in read.seen)
        sightings.sort(key=lambda each: -each[0])
        return {entry.stamp: (at, entry) for at, entry in sightings}

    def _additions(self, before: int = NEVER) -> list[Write]:
        return [each for each in self.writes if not each.named and each.began <= before]

    def _judge_writes(self, known: dict[int, tuple[int, Entry]]) -> Iterator[str]:
        stamps = {entry.etag: stamp for stamp, (_, entry) in known.items() if entry.etag}
        for stamp, (_, entry) in known.items():
            if entry.etag and stamps[entry.etag] != stamp:
                yield f"the write {entry.etag} has made two versions"
        for write in self._additions():
            if (new := write.result) is None:
                continue
            if new.version_id == NULL and not self.may_be_suspended:
                yield f"{_name(new)} has no id"
            floor = stamps.get(write.matching, new.stamp)
            for other in self._lasting(known, write.began, write.ended):
                if other.stamp > new.stamp:
                    yield f"{_name(new)} counts as older than {_name(other)}"
                elif floor < other.stamp < new.stamp:
                    yield f"{_name(new)} was to follow {write.matching}, not {_name(other)}"

    def _judge_read(self, read: Read, known: dict[int, tuple[int, Entry]]) -> Iterator[str]:
        stamps = [entry.stamp for entry in read.seen]
        if stamps != sorted(set(stamps), reverse=True):
            yield f"versions are listed out of order: {list(map(_name, read.seen))}"
        for entry in read.seen:
            is_written = any(each.etag == entry.etag for each in self._additions(read.ended))
            if not (is_written or (entry.is_marker and self.expires)):
                yield f"{_name(entry)} was never written"
            if entry.stamp in known:
                since, first = known[entry.stamp]
                if _name(first) != _name(entry):
                    yield f"{_name(first)} has become {_name(entry)}"
                if self._is_gone(entry, since, read.began, known):
                    yield f"{_name(entry)} has come back"
        for entry in self._lasting(known, read.began, read.ended):
            if entry.stamp not in stamps and self._should_show(read, entry):
                yield f"{_name(entry)} is missing from a read of {read.scope} at {read.began}"

    def _should_show(self, read: Read, entry: Entry) -> bool:
        if read.scope not in ("current", "listed"):
            return read.scope in ("all", entry.version_id or NULL)
        if read.seen or read.scope == "current":
            return all(each.stamp < entry.stamp for each in read.seen)
        markers = (each for each in self._newer(entry, read.ended) if not each.etag)
        return not (entry.is_marker or self.expires or any(markers))

    def _newer(self, entry: Entry, before: int) -> list[Write]:
        """Return the writes that may have added a newer version by some time."""
        return [
            each
            for each in self._additions(before)
            if (each.result.stamp > entry.stamp if each.result else each.etag != entry.etag)
            or (each.result is None and entry.is_marker)
        ]

    def _lasting(
        self, known: dict[int, tuple[int, Entry]], began: int, ended: int
    ) -> list[Entry]:
        """Return the versions that have certainly existed all through some time."""
        found = [
            entry
            for since, entry in known.values()
            if since < began and not self._may_be_removed(entry, ended)
        ]
        if self.expires:
            # A marker may have been alone, unless an older object has outlasted it.
            oldest = min((each.stamp for each in found if not each.is_marker), default=inf)
            return [each for each in found if each.stamp >= oldest]
        return found

    def _may_be_removed(self, entry: Entry, by: int) -> bool:
        version_id, newer = entry.version_id or NULL, self._newer(entry, by)
        for write in self.writes:
            is_other = write.result is not None and write.result.stamp != entry.stamp
            if write.named == version_id and write.began <= by and not is_other:
                return True
        is_replaced = any(not each.result or each.result.version_id == NULL for each in newer)
        if version_id == NULL and self.may_be_suspended and (is_replaced or self.expires):
            return True
        return self.kept is not None and len(newer) > self.kept

    def _is_gone(
        self, entry: Entry, since: int, by: int, known: dict[int, tuple[int, Entry]]
    ) -> bool:
        version_id = entry.version_id or NULL
        removals = (each for each in self.writes if each.named and each.ended < by)
        misses = (
            each.scope in ("all", version_id)
            and entry.stamp not in [it.stamp for it in each.seen]
            for each in self.reads
            if since < each.began and each.ended < by
        )
        later_nulls = (
            at < by and other.version_id == version_id and other.stamp > entry.stamp
            for at, other in known.values()
        )
        return (
            any(each.result and each.result.stamp == entry.stamp for each in removals)
            or any(misses)
            or any(later_nulls)
        )


def _name(entry: Entry) -> str:
    return f"{entry.etag or 'the marker'} ({entry.version_id or NULL})"
