"""The checks that `anel restore` adds to those of `Preflight`: of the backup's files, and by status."""

import sys
from collections.abc import Iterable, Iterator
from contextlib import nullcontext
from functools import partial
from typing import Any

from anel.backup.reading.backup_set import BackupSet
from anel.backup.restoring.left_out import listed
from anel.backup.restoring.link import Link
from anel.backup.restoring.plan import Plan
from anel.backup.restoring.preflight import Check, Preflight
from anel.backup.restoring.redis_keys import refuse_database_0
from anel.backup.restoring.room import require_room
from anel.cli.failures import CommandFailed
from anel.data.schema.schema import OWNERS
from anel.doors.kit.backups.objects import Source
from anel.errors import CorruptData, RequestRefused


def read_whole(backup: BackupSet, preflight: Preflight) -> dict[str, int]:
    """Meet any damage before anything is written, and return the number of rows by table.

    A local backup shares the damage of its ring.
    """
    try:
        with backup.dropping_damaged_parts() if backup.is_partial else nullcontext():
            return preflight.count_rows()
    except CorruptData as error:
        raise CorruptData(f"nothing was restored, because {error.text}") from error


def backup_checks(backup: BackupSet, plan: Plan, lacks_parts_of: list[str]) -> Iterator[Check]:
    """Yield the checks that need no ring."""
    if backup.losses and not plan.partial:
        yield _refuse_losses
    if lacks_parts_of and plan.replace and not plan.partial:
        yield partial(_refuse_lacking_parts, lacks_parts_of)


def ring_checks(
    status: dict[str, Any], backup: BackupSet, plan: Plan, preflight: Preflight, link: Link
) -> Iterator[Check]:
    source = preflight.reader.backup
    if plan.replace and any(table.keyspace in OWNERS for table in preflight.tables):
        yield partial(_require_all_nodes, status)
    if plan.replace:
        yield partial(_require_quorums, status, preflight)
    if not (plan.partial or plan.only):
        yield partial(_require_room, status, backup, source, plan, preflight)
    is_single = preflight.ring["is_database_0_single"]
    if preflight.keys and is_single != backup.is_database_0_single:
        yield partial(refuse_database_0, source, preflight.keys, link, is_single=is_single)


def refusals_of(checks: Iterable[Check]) -> list[str]:
    """Run all checks, and return the reasons of those that refuse."""
    reasons = []
    for check in checks:
        try:
            check()
        except (CommandFailed, RequestRefused) as refusal:
            reasons.append(refusal.text.removeprefix("nothing was restored, because "))
    return reasons


def _refuse_losses() -> None:
    raise CommandFailed(
        "nothing was restored, because the salvaged copies lack what is listed above; "
        "add the results of any other machines, or accept the list with --partial"
    )


def _refuse_lacking_parts(names: list[str]) -> None:
    sys.stderr.write(listed(names) + "\n")
    raise CommandFailed(
        "nothing was restored, because no backup here has all parts of what is listed above; "
        "choose another backup, or add --partial to restore it without those parts"
    )


def _require_all_nodes(status: dict[str, Any]) -> None:
    """Refuse before the restore has begun, since truncating a table would wait and then fail."""
    if dead := [each["id"][:8] for each in status["nodes"] if each["state"] == "dead"]:
        raise CommandFailed(
            f"nothing was restored, because --replace needs all nodes, and these are down: "
            f"{', '.join(dead)}; start them, or remove them with `anel remove`"
        )


def _require_quorums(status: dict[str, Any], preflight: Preflight) -> None:
    """A claim empties its table without the replicas, but the rows are then written at QUORUM."""
    present = {each["name"]: each for each in status["keyspaces"]}
    members = [each for each in status["nodes"] if not each.get("is_out")]
    dead_count = sum(each["state"] == "dead" for each in members)
    for keyspace in (each for each in preflight.schema.keyspaces() if each.tables):
        if keyspace.name in present:
            has_quorums = present[keyspace.name]["levels"].get("QUORUM", 0) >= 1
        else:
            has_quorums = 2 * dead_count < min(keyspace.replication_factor, len(members))
        if not has_quorums:
            raise CommandFailed(
                f"nothing was restored, because some rows of {keyspace.name} lack a majority of "
                "their replicas, and --replace would stop after deleting the ring's rows; see "
                "`anel status`"
            )


def _require_room(
    status: dict[str, Any], backup: BackupSet, source: Source, plan: Plan, preflight: Preflight
) -> None:
    is_resumed = any(each["id"] == plan.id for each in status.get("restores", ()))
    copies = {
        each.name: each.replication_factor
        for each in source.schema.keyspaces()
        if any(table.keyspace == each.name for table in preflight.tables)
    }
    keyspaces = (each for each in status["keyspaces"] if each["name"] in copies)
    if plan.replace and any(each.get("full_share") for each in keyspaces):
        # The space of the deleted rows returns later than the first write would need it.
        raise CommandFailed(
            "nothing was restored, because the ring's disks are full, and --replace would stop "
            "after deleting the ring's rows; delete data or add disk space, or add --partial to "
            "try anyway"
        )
    require_room(
        status,
        copies,
        backup.stored_bytes,
        preflight.live_bytes,
        members=backup.member_count,
        overlaps=is_resumed or plan.is_merge or plan.replace,
    )
