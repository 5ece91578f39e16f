"""`anel backup list`, `verify` and `prune`."""

import os
from typing import Any

import msgspec

from anel.backup.losses import loss_warning
from anel.backup.targets.entries import Entry, Heading
from anel.backup.targets.repository import BACKUPS, CHUNKS, Pruned, Repository
from anel.backup.targets.retention import Keep
from anel.backup.targets.searching import needed_for_restores
from anel.backup.unfinished import Unfinished
from anel.cli.failures import EXIT_FAILED, EXIT_WELL
from anel.cli.screen import bytes_text, emit, table_text
from anel.printable import printable

_FAULTS_SHOWN = 20
ARCHIVE_ADVICE = "exempt the target from the bucket's rules that archive objects"
_ADVICE = {
    "archived": f"{ARCHIVE_ADVICE}; a restore needs those chunks brought back first",
    "damaged": "delete any damaged chunks, so that no later backup uses them; then back up",
    "missing": "back up: that sends the missing chunks that the ring still has",
}


def list_backups(repository: Repository, *, as_json: bool) -> None:
    backups = sorted(map(facts_of, repository.each(Entry)), key=lambda facts: facts["taken_at"])
    rows = [
        (
            facts["name"],
            printable(f"{facts['cluster_name']} ({facts['ring_id'][:8]})"),
            str(facts["nodes"]),
            bytes_text(facts["bytes"]),
            bytes_text(facts["sent_bytes"]),
        )
        for facts in backups
    ]
    head = ("backup", "ring", "nodes", "size", "sent")
    lines = [table_text(head, rows, right=(2, 3, 4)) if rows else repository.no_backup().text]
    lines += (
        printable(f"{facts['name']}: {each.warning()}")
        for facts in backups
        for each in msgspec.convert(facts["unfinished"], list[Unfinished])
    )
    lines += (f"{it['name']}: {loss_warning(loss)}" for it in backups for loss in it["losses"])
    emit({"backups": backups}, as_json=as_json, text=lambda: "\n".join(lines))


def verify(repository: Repository, name: str | None, *, as_json: bool) -> int:
    """Check every byte of one backup or of all, and return the exit code."""
    found = _faults_by_backup(repository, name)
    chunks = {chunk: fault for own in found.values() for chunk, fault in own.items()}
    lines = [
        f"{name}: {'cannot be restored' if own else 'whole'}" for name, own in found.items()
    ]
    lines += [f"{chunk} is {chunks[chunk]}" for chunk in sorted(chunks)[:_FAULTS_SHOWN]]
    if len(chunks) > _FAULTS_SHOWN:
        lines.append(f"and {len(chunks) - _FAULTS_SHOWN:,} more; --json lists all")
    lines += [_ADVICE[fault] for fault in sorted(set(chunks.values()))]
    backups = [{"name": name, "faults": own} for name, own in found.items()]
    emit({"backups": backups}, as_json=as_json, text=lambda: "\n".join(lines))
    return EXIT_FAILED if chunks else EXIT_WELL


def _faults_by_backup(repository: Repository, name: str | None) -> dict[str, dict[str, str]]:
    """Return the bad chunks of one backup or of each, oldest first."""
    names = [repository.entry(name).name] if name else None
    names = [each.name for each in sorted(repository.each(Heading, names))]
    if not names:
        raise repository.no_backup()
    faults = repository.faults(names)
    if not faults:
        return {each: {} for each in names}
    root = str(repository.target)
    root += os.sep if os.path.isabs(root) else "/"  # A folder, or a URL.
    return {  # This also leaves out the backups that a prune has removed meanwhile.
        entry.name: {
            repository.place_of(piece.chunk).removeprefix(root): faults[piece.chunk]
            for piece in entry.pieces()
            if piece.chunk in faults
        }
        for entry in repository.each(Entry, names)
    }


def prune(repository: Repository, keep: Keep, *, as_json: bool) -> None:
    if not any(any(repository.target.listing(prefix)) for prefix in (BACKUPS, CHUNKS)):
        raise repository.no_backup()
    pruned = repository.prune(keep, needs=needed_for_restores)
    emit(pruned_facts(pruned), as_json=as_json, text=lambda: pruned_text(pruned))


def pruned_facts(pruned: Pruned) -> dict[str, Any]:
    return pruned._asdict() | {"keep": pruned.keep._asdict()}


def pruned_text(pruned: Pruned) -> str:
    count, size, keep = len(pruned.removed), bytes_text(pruned.freed_bytes), pruned.keep
    text = f"pruned {count} backup{'s' * (count != 1)}, and "
    if pruned.is_versioned:
        text += (
            f"deleted {size}, but the bucket keeps versions: that space is freed only by a "
            "lifecycle rule that expires noncurrent versions"
        )
    else:
        text += f"freed {size}"
    if keep.daily or keep.weekly:
        text += f"\nthe target keeps {keep.daily} daily and {keep.weekly} weekly backups"
    if pruned.needed:
        text += f"\nkept until the ring's restores have ended: {', '.join(pruned.needed)}"
    if pruned.before_losses:
        text += f"\nkept, since later backups may lack data: {', '.join(pruned.before_losses)}"
    return text


def facts_of(entry: Entry) -> dict[str, Any]:
    names = ("name", "taken_at", "cluster_name", "ring_id", "nodes", "sent_bytes", "losses")
    return {name: getattr(entry, name) for name in names} | {
        "bytes": entry.size_bytes,
        "unfinished": msgspec.to_builtins(entry.unfinished),
    }
