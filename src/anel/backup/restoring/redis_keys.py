"""Compares a backup's Redis keys with the ring's keys, layout and size limits."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, groupby, islice
from typing import Any

from anel.backup.reading.selection import Keys, named_key
from anel.backup.restoring.link import Link
from anel.backup.restoring.plan import Plan
from anel.data import row
from anel.data.mutation import TABLE_SIZE
from anel.data.redis_rows import KEY_EXPIRY
from anel.data.row_expiry import may_end
from anel.data.schema.schema import Table
from anel.data.size_limits import Policy
from anel.doors.kit.backups.objects import Finding, Source, Verdict
from anel.doors.kit.backups.rows import head_key, living, name_of
from anel.errors import CommandFailed
from anel.limits import RESTORE_GETS_MAX
from anel.printable import bytes_text

_EXAMPLES_MAX, _EXAMPLE_CHARS_MAX = 5, 40  # Of the keys that a merge would bring, on one line.


def survey_keys(source: Source, table: Table, link: Link, plan: Plan) -> Counter[Finding]:
    """Judge Redis keys, each by its name if they were selected, and else by database."""
    heads, found = _heads(source, table, link), Counter[Finding]()
    examples: dict[Finding, list[str]] = {}
    while some := list(islice(heads, RESTORE_GETS_MAX)):
        raws = link.get((name_of(table), key) for key, _, _ in some)
        for (_, database, name), raw in zip(some, raws, strict=True):
            is_kept = not plan.replace and KEY_EXPIRY.resolved(row.decode(raw), link.now_ms())
            verdict = Verdict.CHANGED if is_kept else Verdict.ABSENT
            text = name.decode(errors="backslashreplace")
            if isinstance(plan.selection, Keys):
                found[Finding("Redis key", text, verdict)] += 1
                continue
            found[finding := Finding("keys of Redis database", str(database), verdict)] += 1
            if plan.is_merge and not is_kept and found[finding] <= _EXAMPLES_MAX:
                examples.setdefault(finding, []).append(text[:_EXAMPLE_CHARS_MAX])
    for finding, names in examples.items():
        found[
            finding._replace(remark=", ".join(names) + ", ..." * (found[finding] > len(names)))
        ] = found[finding]
        del found[finding]
    return found


def refuse_database_0(source: Source, table: Table, link: Link, *, is_single: bool) -> None:
    """Refuse the keys of database 0, whose layout (spread or single) differs in the ring."""
    if any(database == 0 for _, database, _ in _heads(source, table, link)):
        had, has = ("spread", "single") if is_single else ("single", "spread")
        raise CommandFailed(
            f"Redis's database 0 is {had} in the backup and {has} in this ring; restore into a "
            f"ring made with --redis-database-0 {had} (the setting redis_database_0), or choose "
            "other keyspaces with --keyspace"
        )


def evictions(
    source: Source, table: Table, now_ms: int, limits: Iterable[Mapping[str, Any]]
) -> Iterator[str]:
    """Describe the databases that must evict restored keys, given the ring's GET /limits."""
    evicting = {
        int(each["name"]): each for each in limits if each["policy"] != Policy.NO_EVICTION
    }
    sizes = Counter[int]()
    live = living(table, source.records(table), now_ms) if evicting else ()
    for head, rows in groupby(live, key=lambda record: head_key(record[0])):
        if (named := named_key(head)) and (limit := evicting.get(named[0])):
            first = next(rows)
            if limit["policy"] == Policy.ALL_KEYS or may_end(first[1]):
                own = chain([first], rows)  # noqa: B031 - It goes on.
                sizes[named[0]] += sum(TABLE_SIZE + len(key) + len(raw) for key, raw in own)
    for number, limit in sorted(evicting.items()):
        if sizes[number] > (room := max(0, limit["limit_bytes"] - limit["lasting_bytes"])):
            yield (
                f"Redis's database {number} has room for {bytes_text(room)} of the "
                f"{bytes_text(sizes[number])} of keys that {limit['policy']} may evict"
            )


def _heads(source: Source, table: Table, link: Link) -> Iterator[tuple[bytes, int, bytes]]:
    """Yield the record's key, the database and the name of each live Redis key."""
    for key, _ in living(table, source.records(table), link.now_ms()):
        if named := named_key(key):
            yield key, *named
