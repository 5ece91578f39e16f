"""Copies and compares the databases and functions of two Redis servers.

Values travel as ordinary commands, which have no limit on a key's size and do not depend on the
servers' dump formats. The target's key `UNFINISHED` names the keys that may be incomplete.
The next run deletes these keys first, so every other key at the target is whole.
"""

from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from itertools import zip_longest
from typing import NamedTuple

import msgspec
from redis import ResponseError

from anel.cli.copy import redis_keys, redis_streams
from anel.cli.copy.endpoint import Endpoint
from anel.cli.copy.redis_cluster import Shards
from anel.cli.copy.redis_fence import UNFINISHED, Fence
from anel.cli.copy.redis_keys import (
    Element,
    Key,
    Value,
    batches,
    describe,
    lacking,
    read_values,
    size_of,
)
from anel.cli.copy.redis_server import Command, Server, checked
from anel.cli.copy.report import EXTRA, MISSING, Report
from anel.cli.failures import CommandFailed

# How far two clocks may differ, and two readings of an expiry before Redis 7.
_CLOCK_TOLERANCE_MS = 1000
# A tool that sends relative expiries delays them by the time that they spend in its queue. A greater
# delay, or an earlier expiry than the clocks explain, is taken for a write that was lost.
_SHIFT_MS_MAX = 60_000
_LIBRARIES = "the libraries of functions"
_ADDING = {b"list": b"RPUSH", b"set": b"SADD", b"hash": b"HSET", b"zset": b"ZADD"}


class _Difference(NamedTuple):
    """How a key differs. `shift_ms` is 0 unless a small shift of its expiry is all."""

    name: bytes
    how: str
    shift_ms: int = 0


def run(
    source: Endpoint, target: Endpoint, report: Report, *, writes: bool, replaces: bool
) -> None:
    try:
        with closing(Shards(source)) as reader, closing(Shards(target)) as writer:
            if writes and len(writer.servers) > 1:
                raise CommandFailed(
                    f"{target} is a cluster of {len(writer.servers)} shards, which can only be "
                    "compared: write to it with RedisShake, and then add --compare-only"
                )
            copy = RedisCopy(reader, writer, report, replaces=replaces)
            copy.check_servers()
            if writes:
                copy.copy()
            copy.compare()
            reader.check_unchanged()
            writer.check_unchanged()
    except ResponseError as error:
        raise CommandFailed(str(error)) from error


class RedisCopy:
    def __init__(
        self, source: Shards, target: Shards, report: Report, *, replaces: bool
    ) -> None:
        self._source, self._target, self._report = source, target, report
        self._replaces = replaces
        self._writer = target.servers[0]  # A target that is written to has no other.
        self._servers = [*source.servers, *target.servers]
        self._are_7_or_later = all(server.is_7_or_later for server in self._servers)
        self._has_exact_expiries = all(server.has_exact_expiries for server in self._servers)
        self._is_whole_server = not source.endpoint.part
        if self._is_whole_server:
            self._databases = {n: n for n in sorted(source.key_counts | target.key_counts)}
        else:
            self._databases = {int(source.endpoint.part): int(target.endpoint.part)}

    def check_servers(self) -> None:
        """Refuse a copy that cannot be right, and name the things that stay behind."""
        source, target, report = self._source, self._target, self._report
        for number, target_number in self._databases.items():
            if number == target_number and source.run_ids & target.run_ids:
                raise CommandFailed("the source and the target are the same server")
            with suppress(ResponseError):  # The copy and the comparison meet it again.
                self._check_database(number)
        for server in self._servers:
            if server.ignores_select:
                report.note(f"{server} accepts every SELECT, so it has one database")
            if not server.shows_clock:
                report.note(f"{server} hides its clock, so this machine's is used")
        skews_ms = (t.now_ms() - s.now_ms() for s in source.servers for t in target.servers)
        if abs(skew_ms := max(skews_ms, key=abs)) > _CLOCK_TOLERANCE_MS:
            report.note(
                f"the servers' clocks differ, so keys expire {abs(skew_ms) / 1000:.0f} s "
                f"{'earlier' if skew_ms > 0 else 'later'} at the target"
            )
        for number, count in source.key_counts.items():
            if count and number not in self._databases:
                report.note(f"the source's database {number} has keys too, and is left out")
        first = source.servers[0]
        (users,) = first.pipeline([(b"ACL", b"USERS")])
        if isinstance(users, list) and users not in ([], [b"default"]):
            report.note(f"users are not copied: {', '.join(map(_quoted, users))}")
        if first.is_kvrocks:
            self._note_namespaces(first)

    def _note_namespaces(self, kvrocks: Server) -> None:
        # Only the default namespace may ask. Each name is followed by its password.
        (listed,) = kvrocks.pipeline([(b"NAMESPACE", b"GET", b"*")])
        advice = (
            "Kvrocks's other namespaces stay behind, unless each is copied with its password"
        )
        if not isinstance(listed, list):
            self._report.note(advice)
        elif others := [name for name in listed[::2] if name != b"__namespace"]:
            self._report.note(f"{advice}: {', '.join(map(_quoted, others))}")

    def _check_database(self, number: int) -> None:
        source = self._source
        if not source.select(number):
            if not self._is_whole_server:
                raise CommandFailed(f"{source.endpoint} has no database {number}")
        elif self._is_source_unfinished():
            raise CommandFailed(
                f"database {number} of {source.endpoint} is the target of an unfinished "
                f"copy: finish that copy, or delete the key {_quoted(UNFINISHED)}"
            )

    def _is_source_unfinished(self) -> bool:
        """A user whose keys are restricted gets an error here, and still has its own copied."""
        return self._source.server_of(UNFINISHED).pipeline([(b"EXISTS", UNFINISHED)]) == [1]

    def copy(self) -> None:
        source, target, report = self._source, self._target, self._report
        fence = Fence(self._writer)
        if not fence.holds:
            report.note(
                "the target takes no transactions on several keys, so a write that an "
                "interrupted run has left in a stalled proxy can still arrive after this run"
            )
        for number, target_number in self._databases.items():
            try:
                if source.select(number) and target.select(target_number):
                    self._copy_database(number, fence)
            except ResponseError as error:
                report.not_copied(f"database {number}", error)
        try:
            self._copy_libraries()
        except ResponseError as error:
            report.not_copied(_LIBRARIES, error)

    def _copy_libraries(self) -> None:
        wanted = self._source.libraries()
        present = self._writer.libraries() if wanted else {}
        for name, code in wanted.items():
            subject = f"library {_quoted(name)}"
            if name in present:
                if not self._replaces or present[name] == code:
                    continue
                self._report.removing(subject, "the target's code")
            try:
                self._writer.call(b"FUNCTION", b"LOAD", b"REPLACE", code)
            except ResponseError as error:
                self._report.not_copied(subject, error)

    def _copy_database(self, number: int, fence: Fence) -> None:
        source, target, report = self._source, self._target, self._report
        report.begin(f"copying database {number}", source.key_counts.get(number, 0))
        self._delete_unfinished(number, fence)
        if source.key_counts.get(number) and self._writer.evicts():
            report.note(
                f"if database {number} does not fit, the target evicts keys, also its own"
            )
        for names in source.scan():
            if self._replaces:
                wanted = {each.name: each.how for each in self._differences(names)}
            else:
                wanted = dict.fromkeys(target.absent(names, on_error=False), MISSING)
            replaced = {name for name, how in wanted.items() if how != MISSING}
            keys = describe(source, list(wanted))
            for key in keys:
                if key.error is not None:
                    report.not_copied(_subject(number, key.name), key.error)
            readable = (key for key in keys if key.error is None)
            for batch in batches(readable, lambda key: len(key.name) + key.size_bytes):
                errors = self._write_batch(number, batch, replaced, fence)
                report.count(copied=len(batch) - len(errors))
                for key in batch:
                    if key.name in errors and not self._is_past(key.expire_at_ms):
                        report.not_copied(_subject(number, key.name), errors[key.name])
            report.advance(keys=len(names))

    def _delete_unfinished(self, number: int, fence: Fence) -> None:
        if self._writer.call(b"GET", UNFINISHED) is None:
            return
        fence.call(b"APPEND", UNFINISHED, b"")  # This aborts the writes of earlier runs.
        record = self._writer.call(b"GET", UNFINISHED)
        try:
            names = msgspec.msgpack.decode(record, type=list[bytes])
        except msgspec.DecodeError:
            raise CommandFailed(
                f"the copy needs the key {_quoted(UNFINISHED)} at the target: rename that key"
            ) from None
        begun = sorted(set(names).difference(self._target.absent(names, on_error=False)))
        for name in begun:
            self._report.removing(_subject(number, name), "an interrupted copy was writing it")
        _end_batch(fence, begun)

    def _write_batch(
        self, number: int, keys: list[Key], replaced: set[bytes], fence: Fence
    ) -> dict[bytes, ResponseError]:
        """Write each key whole or not at all, and return the errors by the keys' names.

        Args:
            replaced: The keys that the target has. Each is named, and deleted only once the
                beginning of its new value has been read.
        """
        errors: dict[bytes, ResponseError] = {}
        touched: set[bytes] = set()

        def named_commands() -> Iterator[tuple[bytes, Command]]:
            for value in read_values(keys):
                name = value.key.name
                try:
                    for index, command in enumerate(self._commands(value)):
                        if name in errors:
                            break
                        if self._replaces and not index and not _is_one_command(value.key):
                            yield name, (b"UNLINK", name)
                        yield name, command
                except ResponseError as error:
                    errors[name] = error

        def send(named: list[tuple[bytes, Command]]) -> None:
            named = [(name, command) for name, command in named if name not in errors]
            replies = fence.write([command for _, command in named])
            for (name, _), reply in zip(named, replies, strict=True):
                if isinstance(reply, ResponseError):
                    errors.setdefault(name, reply)
                else:
                    touched.add(name)

        def incomplete() -> list[bytes]:
            return [name for name in errors if name in touched]

        fence.delete([UNFINISHED])  # A target that refuses this could never end the batch.
        fence.call(*_marking([]))
        if self._is_source_unfinished():  # Two nodes of one ring, under running writers.
            _end_batch(fence, [])
            raise CommandFailed("the source and the target share their keys")
        for batch in batches(named_commands(), lambda each: size_of(each[1])):
            for name, _ in batch:
                if name in replaced and name not in errors:
                    replaced.remove(name)
                    self._report.removing(_subject(number, name), "the target's value")
            # The deletions go first, or a new value would be added to an old one that stayed.
            send([(name, each) for name, each in batch if each[0] == b"UNLINK"])
            # If all of this runs together, only the last key can be left incomplete.
            names = list(dict.fromkeys(name for name, _ in batch if name not in errors))
            send(
                [
                    (UNFINISHED, _marking(incomplete() + names)),
                    *((name, each) for name, each in batch if each[0] != b"UNLINK"),
                    (UNFINISHED, _marking(incomplete() + names[-1:])),
                ]
            )
            checked(errors.get(UNFINISHED))
            self._report.advance(size_bytes=sum(len(w) for _, each in batch for w in each))
        _end_batch(fence, incomplete())
        return errors

    def _commands(self, value: Value) -> Iterator[Command]:
        key, name = value.key, value.key.name
        if _is_one_command(key):
            expiry = () if key.expire_at_ms is None else (b"PXAT", b"%d" % key.expire_at_ms)
            yield from ((b"SET", name, text, *expiry) for (text,) in value.elements())
            return
        if key.type == b"string":
            for index, (piece,) in enumerate(value.elements()):
                yield b"APPEND" if index else b"SET", name, piece
        elif key.type == b"stream":
            yield from redis_streams.commands(value, with_counters=self._are_7_or_later)
        else:
            for elements in (run for page in value.pages() for run in batches(page, size_of)):
                yield _ADDING[key.type], name, *(word for each in elements for word in each[:2])
                for field, _, at_ms in filter(_field_expiry_ms, elements):
                    if not self._writer.has_field_expiries:
                        raise ResponseError("the target cannot expire a hash's fields")
                    yield b"HPEXPIREAT", name, at_ms, b"FIELDS", b"1", field
        # The expiry comes last: if the key expired halfway, its rest would become permanent.
        if key.expire_at_ms is not None:
            yield b"PEXPIREAT", name, b"%d" % key.expire_at_ms

    def compare(self) -> None:
        for number in self._databases:
            with self._comparing(f"database {number}"):
                self._compare_if_present(number)
        with self._comparing(_LIBRARIES):
            self._compare_libraries()

    @contextmanager
    def _comparing(self, subject: str) -> Iterator[None]:
        try:
            yield
        except ResponseError as error:
            self._report.differs(subject, f"cannot be compared: {error}")

    def _compare_if_present(self, number: int) -> None:
        source, target, report = self._source, self._target, self._report
        target_number = self._databases[number]
        at_source, at_target = source.select(number), target.select(target_number)
        if at_source and at_target:
            self._compare_database(number)
        elif at_source and any(source.scan()):
            report.differs(f"database {number}", f"the target has no database {target_number}")
        elif at_target and any(target.scan()):
            report.differs(f"database {number}", EXTRA)

    def _compare_libraries(self) -> None:
        report, wanted = self._report, self._source.libraries()
        if not (wanted or self._is_whole_server):
            return
        # A function can be called only at the shards that have it.
        present = [server.libraries() for server in self._target.servers]
        others = {name for each in present for name in each} if self._is_whole_server else ()
        for name in sorted({*wanted, *others}):
            codes = {each.get(name) for each in present}
            if name not in wanted:
                report.differs(f"library {_quoted(name)}", EXTRA)
            elif codes != {wanted[name]}:
                how = MISSING if None in codes else "the code differs"
                report.differs(f"library {_quoted(name)}", how)

    def _compare_database(self, number: int) -> None:
        shifted, furthest = 0, _Difference(b"", "")
        for found in self._all_differences(number):
            if found.shift_ms:
                shifted += 1
                furthest = max(furthest, found, key=lambda each: each.shift_ms)
            else:
                self._report.differs(_subject(number, found.name), found.how)
        if shifted:  # A line for each would bury the differences.
            self._report.deviates(
                f"database {number}",
                f"{shifted:,} of its keys expire at another time; the furthest off is "
                f"{_quoted(furthest.name)}, where {furthest.how}",
            )

    def _all_differences(self, number: int) -> Iterator[_Difference]:
        source, target, report = self._source, self._target, self._report
        report.begin(f"comparing database {number}", source.key_counts.get(number, 0))
        for names in source.scan():
            yield from self._differences(names, with_errors=True)
            report.advance(keys=len(names))
            report.count(compared=len(names))
        report.begin(
            f"looking for other keys in the target's database {self._databases[number]}"
        )
        for names in target.scan():
            for key in describe(target, source.absent(names, on_error=True)):
                left_ms = (
                    None if key.expire_at_ms is None else key.expire_at_ms - source.now_ms()
                )
                if left_ms is None or left_ms > _SHIFT_MS_MAX:
                    yield _Difference(key.name, EXTRA)
                elif left_ms > _CLOCK_TOLERANCE_MS:  # It may just have expired at the source.
                    how = f"only the target has the key, for another {left_ms / 1000:.0f} s"
                    yield _Difference(key.name, how, left_ms)
            report.advance(keys=len(names))

    def _differences(
        self, names: list[bytes], *, with_errors: bool = False
    ) -> Iterator[_Difference]:
        """Yield the source's keys that differ at the target, and optionally unreadable ones."""
        source, target = self._source, self._target
        # The target is read first, so a key that expires in between does not look lost.
        copies = {key.name: key for key in describe(target, names)}
        pairs = []
        for key in describe(source, names):
            if (copy := copies.get(key.name)) is None:
                if not self._is_past(key.expire_at_ms):
                    yield _Difference(key.name, MISSING)
            elif (unreadable := key.error or copy.error) is not None:
                if with_errors:
                    yield _Difference(key.name, f"cannot be compared: {unreadable}")
            elif key.type != copy.type:
                types = f"a {key.type.decode()} is a {copy.type.decode()} at the target"
                yield _Difference(key.name, types)
            else:
                pairs.append((key, copy))
        for batch in batches(pairs, lambda pair: max(pair[0].size_bytes, pair[1].size_bytes)):
            originals = read_values([key for key, _ in batch])
            copied = read_values([copy for _, copy in batch])
            for value, other in zip(originals, copied, strict=True):
                try:
                    how = self._value_difference(value, other)
                except ResponseError as error:
                    how = f"cannot be compared: {error}" if with_errors else None
                if how and not self._is_past(value.key.expire_at_ms):
                    yield _Difference(value.key.name, how)
                elif found := self._expiry_difference(value.key, other.key):
                    yield found
            self._report.advance(size_bytes=sum(key.size_bytes for key, _ in batch))

    def _value_difference(self, value: Value, copy: Value) -> str | None:
        if value.key.type in (b"set", b"hash"):
            is_same = all(self._is_past(_field_expiry_ms(e)) for e in _unmatched(value, copy))
        else:
            is_same = _are_equal(value.elements(), copy.elements())
        if not is_same:
            return "the value differs"
        if value.key.type == b"stream" and not _are_equal(
            redis_streams.state(value.key, with_counters=self._are_7_or_later),
            redis_streams.state(copy.key, with_counters=self._are_7_or_later),
        ):
            return "the stream's groups or counters differ"
        return None

    def _expiry_difference(self, key: Key, copy: Key) -> _Difference | None:
        if key.expire_at_ms == copy.expire_at_ms:
            return None
        if key.expire_at_ms is None or copy.expire_at_ms is None:
            side = "target" if key.expire_at_ms is None else "source"
            return _Difference(key.name, f"the expiry differs: only the {side} has one")
        shift_ms = abs(copy.expire_at_ms - key.expire_at_ms)
        if shift_ms <= _CLOCK_TOLERANCE_MS and not self._has_exact_expiries:
            return None
        is_later = copy.expire_at_ms > key.expire_at_ms
        how = f"the expiry is {shift_ms / 1000:,.3f} s {'later' if is_later else 'earlier'} at the target"
        is_small = shift_ms <= (_SHIFT_MS_MAX if is_later else _CLOCK_TOLERANCE_MS)
        return _Difference(key.name, how, shift_ms if is_small else 0)

    def _is_past(self, at_ms: int | None) -> bool:
        return at_ms is not None and at_ms <= self._source.now_ms() + _CLOCK_TOLERANCE_MS


def _marking(names: list[bytes]) -> Command:
    return b"SET", UNFINISHED, msgspec.msgpack.encode(names)


def _end_batch(fence: Fence, incomplete: list[bytes]) -> None:
    fence.delete(incomplete)
    fence.delete([UNFINISHED])


def _is_one_command(key: Key) -> bool:
    """Return whether one SET writes a key. If that is refused, the old value stays."""
    return key.type == b"string" and key.length <= redis_keys.PAGE_BYTES


def _unmatched(value: Value, copy: Value) -> Iterator[Element]:
    """Yield the elements that only one of two sets or hashes has."""
    if max(value.key.size_bytes, copy.key.size_bytes) <= redis_keys.PAGE_BYTES:
        yield from set(value.elements()) ^ set(copy.elements())
        return
    # A scan has no order, and may repeat elements, so each page is looked up at the other side.
    for page in value.pages():
        yield from lacking(copy.key, page)
    if value.key.length != copy.key.length:
        for page in copy.pages():
            yield from lacking(value.key, page)


def _are_equal(first: Iterable[object], second: Iterable[object]) -> bool:
    return all(one == other for one, other in zip_longest(first, second))


def _field_expiry_ms(element: Element) -> int | None:
    return int(element[2]) if len(element) > 2 else None


def _quoted(name: bytes) -> str:
    return f"'{name.decode(errors='backslashreplace')}'"


def _subject(database: int, name: bytes) -> str:
    return f"database {database}, key {_quoted(name)}"
