"""`anel restore`: opens a backup, runs `anel.backup.restoring.restore` on it, and prints the outcome."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from anel.backup.reading.backup_set import BackupSet
from anel.backup.reading.selection import OneTable
from anel.backup.restoring.link import Link
from anel.backup.restoring.restore import Plan, Restore, discard, listed
from anel.backup.restoring.room import require_room
from anel.backup.restoring.runs import Journal
from anel.backup.restoring.writer import OUTCOMES
from anel.cli.backup.restore_link import RestoreLink
from anel.cli.contact import Contact
from anel.cli.failures import CommandFailed
from anel.cli.screen import emit, table_text
from anel.data import row
from anel.data.redis_rows import KEY_EXPIRY
from anel.data.schema.schema import REDIS, Schema, Table
from anel.doors.kit.backups.objects import Finding, Source, Verdict, Wanted
from anel.doors.kit.backups.rows import living, name_of
from anel.doors.resp.restored import SomeKeys, named_key
from anel.errors import AnelError
from anel.limits import RESTORE_GETS_MAX
from anel.printable import printable
from anel.security.role import Role

_MAY_BE_TORN = (
    "warning: this backup is not one instant: transactions that ran while it was taken may be "
    "restored in part, and offsets may be ahead of their records"
)


class Keys(NamedTuple):
    """The Redis keys that --key, --match and --database select."""

    names: tuple[str, ...] = ()
    patterns: tuple[str, ...] = ()
    database: int = 0


class RestoreOptions(NamedTuple):
    """The options of `anel restore`; `anel.backup.restoring.restore.Plan` describes most of them.

    Attributes:
        backup: The backup's folder.
        check: Read the backup and the ring, and write nothing.
        mib_per_s: The maximum transfer rate; None for no limit.
        roles: Create the backup's roles, too.
        only: One table, queue, topic or bucket, or some keys, in place of whole keyspaces.
        fetch: See `BackupSet`.
    """

    backup: Path
    keyspaces: tuple[str, ...]
    merge: bool
    partial: bool
    check: bool
    mib_per_s: float | None
    roles: bool = False
    replace: bool = False
    only: Wanted | Keys | None = None
    fetch: Callable[[Path], None] | None = None


def restore(contact: Contact, options: RestoreOptions, *, as_json: bool) -> None:
    """Restore a backup, or with `options.check` say what that would do.

    Raises:
        CommandFailed: The backup is incomplete, or the ring would hide some of its objects.
        AnelError: The ring refused or did not answer; running the command again resumes it.
    """
    with (
        closing(BackupSet(options.backup, options.fetch)) as backup,
        closing(RestoreLink(contact.own_addresses(), options.mib_per_s)) as link,
    ):
        source, plan = _selected(backup, options)
        run = Restore(source, plan, link, _tell)
        if not backup.is_instant and any(table.is_serial for table in run.tables):
            _tell(_MAY_BE_TORN)
        keys = next((table for table in run.tables if table.has_elements), None)
        has_scripts = not options.only and any(table.keyspace == REDIS for table in run.tables)
        scripts, roles = backup.scripts() if has_scripts else [], backup.roles()
        held = len(msgspec.msgpack.decode(roles, type=list[Role])) if roles else 0
        answer: dict[str, Any] = {
            "taken_at": backup.taken_at,
            "is_instant": backup.is_instant,
            "scripts": len(scripts),
            "roles": {"held": held},
        }
        if isinstance(source, SomeKeys) and not any(_heads(source, source.tables()[0], link)):
            raise CommandFailed(f"the backup has no {plan.what}")
        if options.check:
            if _answers(contact):
                verdicts = run.survey()
                verdicts.update(_survey_keys(source, keys, link, options) if keys else ())
            else:
                verdicts = run.remarks()
            answer["tables"] = {name: {"rows": rows} for name, rows in run.count_rows().items()}
        else:
            # This fails at once if no ring runs; the link would wait.
            status = contact.get("/status")
            if not (plan.partial or plan.only):
                is_resumed = any(each["id"] == plan.id for each in status.get("restores", ()))
                overlaps = is_resumed or plan.merge or plan.replace
                copies = {
                    each.name: each.replication_factor
                    for each in source.schema.keyspaces()
                    if any(table.keyspace == each.name for table in run.tables)
                }
                require_room(
                    status,
                    copies,
                    backup.stored_bytes,
                    run.live_bytes,
                    members=backup.member_count,
                    overlaps=overlaps,
                )
            is_single = link.begin(Schema())["is_database_0_single"]
            if keys and is_single != backup.is_database_0_single:
                _refuse_database_0(source, keys, link, is_single=is_single)
            answer["tables"] = run.run()
            verdicts = run.verdicts
            for text in scripts:
                link.put_script(text)
            if options.roles and roles:
                outcome = link.put_roles(roles)
                answer["roles"] |= {what: outcome[what] for what in OUTCOMES}
        answer["hidden"] = run.hidden(verdicts)
        answer["objects"] = [
            {"kind": noun, "name": name, "outcome": verdict, "count": count, "remark": remark}
            for (noun, name, verdict, remark), count in verdicts.items()
            if name
        ]
    emit(answer, as_json=as_json, text=lambda: _text(answer, is_check=options.check))


def discard_restore(contact: Contact, id_: str, *, as_json: bool) -> None:
    """End an unfinished restore, and remove the object that it was writing."""
    contact.get("/status")
    with closing(RestoreLink(contact.own_addresses())) as link:
        if (run := Journal(link).load(id_)) is None:
            raise CommandFailed(
                f"the ring has no unfinished restore {printable(id_)}; `anel status` shows them"
            )
        discard(link, run)
    text = f"discarded the restore of {printable(run.what)}; what it had finished stays"
    emit({"discarded": run.id}, as_json=as_json, text=lambda: text)


def _tell(text: str) -> None:
    sys.stderr.write(text + "\n")


def _answers(contact: Contact) -> bool:
    """Return whether a ring lets this user read its rows; a check also works without one."""
    try:
        contact.change("POST", "/restore", {"do": "schema"})
    except AnelError as error:
        _tell(f"only the backup is checked, because the ring cannot be asked: {error}")
        return False
    return True


def _selected(backup: BackupSet, options: RestoreOptions) -> tuple[Source, Plan]:
    only, keyspaces = options.only, options.keyspaces
    what = f"keyspace {', '.join(sorted(keyspaces))}" if keyspaces else "everything"
    plan = Plan(
        backup.id,
        backup.taken_at,
        what,
        keyspaces,
        None,
        options.merge,
        options.replace,
        options.partial,
    )
    if isinstance(only, Keys):
        names, patterns = (list(map(os.fsencode, each)) for each in only[:2])
        is_single = backup.is_database_0_single
        keys = SomeKeys(backup, only.database, names, patterns, is_database_0_single=is_single)
        given = ", ".join(each.decode(errors="replace") for each in (*names, *patterns))
        what = f"keys {given} in Redis's database {only.database}"
        return keys, plan._replace(what=what, merge=True)
    if only is None:
        return backup, plan
    plan = plan._replace(
        what=f"{only.kind} {only.name}" + f" as {only.target}" * bool(only.new_name)
    )
    if only.kind == "table":
        return OneTable(backup, only.name, only.new_name), plan
    return backup, plan._replace(only=only)


def _heads(source: Source, table: Table, link: Link) -> Iterator[tuple[bytes, int, bytes]]:
    """Yield the record's key, the database and the name of each live Redis key."""
    for key, _ in living(table, source.records(table), link.now_ms()):
        if named := named_key(key):
            yield key, *named


def _survey_keys(
    source: Source, table: Table, link: Link, options: RestoreOptions
) -> Iterator[Finding]:
    """Judge Redis keys: each by its name if they were selected, and else by database."""
    heads = _heads(source, table, link)
    while some := list(islice(heads, RESTORE_GETS_MAX)):
        raws = link.get((name_of(table), key) for key, _, _ in some)
        for (_, database, name), raw in zip(some, raws, strict=True):
            is_kept = not options.replace and KEY_EXPIRY.resolved(
                row.decode(raw), link.now_ms()
            )
            verdict = Verdict.CHANGED if is_kept else Verdict.ABSENT
            if options.only:
                yield Finding("Redis key", name.decode(errors="backslashreplace"), verdict)
            else:
                yield Finding("keys of Redis database", str(database), verdict)


def _refuse_database_0(source: Source, table: Table, link: Link, *, is_single: bool) -> None:
    """Refuse the keys of database 0, whose layout (spread or single) differs in the ring."""
    if any(database == 0 for _, database, _ in _heads(source, table, link)):
        had, has = ("spread", "single") if is_single else ("single", "spread")
        raise CommandFailed(
            f"Redis's database 0 is {had} in the backup and {has} in this ring; restore into a "
            f"ring made with --redis-database-0 {had}, or choose other keyspaces with --keyspace"
        )


def _text(answer: dict[str, Any], *, is_check: bool) -> str:
    scripts, roles = answer["scripts"], answer["roles"]
    lines = []
    if scripts:
        lines.append(f"Lua scripts: {scripts:,}" + ("" if is_check else " loaded"))
    if "written" in roles:
        lines.append(
            f"roles: {roles['written']:,} created, {roles['same']:,} already there, "
            f"{roles['kept']:,} kept as the ring has them"
        )
    elif roles["held"]:
        advice = "" if is_check else " not restored; add --roles to create them"
        lines.append(f"roles: {roles['held']:,}{advice}")
    if answer["hidden"]:
        lines.append(f"the ring hides some of the backup's data:\n{listed(answer['hidden'])}")
    objects = _objects_text(answer["objects"], is_check=is_check)
    return "\n\n".join(
        filter(None, [_tables_text(answer["tables"]), objects, "\n".join(lines)])
    )


def _objects_text(objects: list[dict[str, Any]], *, is_check: bool) -> str:
    """List all objects for a check, and otherwise the kept ones and those with a remark."""
    rows = [(_name_of(each), each["outcome"], printable(each["remark"])) for each in objects]
    if is_check:
        return table_text(("object", "would be", ""), rows) if rows else ""
    kept = [name for name, outcome, _ in rows if outcome == Verdict.CHANGED]
    lines = [f"kept as the ring has them:\n{listed(kept)}"] if kept else []
    return "\n".join(lines + [f"{name}: {remark}" for name, _, remark in rows if remark])


def _name_of(found: dict[str, Any]) -> str:
    count = f" ({found['count']:,})" if found["kind"].startswith("keys") else ""
    return printable(f"{found['kind']} {found['name']}{count}")


def _tables_text(counts: dict[str, dict[str, int]]) -> str:
    if not counts:
        return "the backup holds no tables"
    names = list(next(iter(counts.values())))
    rows = [(name, *(f"{count[what]:,}" for what in names)) for name, count in counts.items()]
    text = table_text(("table", *names), rows, right=tuple(range(1, len(names) + 1)))
    reasons = {
        "kept": "kept: the ring holds other values for these rows, or has their objects",
        "skipped": "skipped: these rows had been deleted, have expired, or belong to no restored object",
    }
    notes = [
        f"{total:,} {reason}"
        for what, reason in reasons.items()
        if (total := sum(count.get(what, 0) for count in counts.values()))
    ]
    return "\n".join([text, "", *notes]) if notes else text
