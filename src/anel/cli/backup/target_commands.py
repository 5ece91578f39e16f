"""`anel backup list`, `verify`, `prune` and `release`."""

import os
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from anel.backup.losses import loss_warning, row_losses
from anel.backup.targets.donors import Donors
from anel.backup.targets.entries import Entry, Heading
from anel.backup.targets.histories import in_order
from anel.backup.targets.progress import tell
from anel.backup.targets.repository import BACKUPS, CHUNKS, Pruned, Repository
from anel.backup.targets.retention import Held, Keep
from anel.backup.unfinished import Unfinished
from anel.cli.failures import EXIT_FAILED, EXIT_PARTIAL, EXIT_WELL, CommandFailed
from anel.cli.screen import bytes_text, emit, table_text
from anel.doors.kit.backups.held import HeldFor, held_text
from anel.doors.kit.backups.references import Reference, users_of
from anel.errors import AnelError
from anel.printable import printable

_FAULTS_SHOWN, _NAMES_SHOWN = 20, 10
ARCHIVE_ADVICE = "exempt the target from the bucket's rules that archive objects"
UNVERIFIED = "some files were not checked for damage; `anel restore --check` reads them"
_ADVICE = {
    "archived": f"{ARCHIVE_ADVICE}; a restore needs those chunks brought back first",
    "damaged": "back up: that overwrites the damaged chunks that the ring still has",
    "missing": "back up: that sends the missing chunks that the ring still has",
}


def list_backups(repository: Repository, *, as_json: bool) -> None:
    found = {
        each.name: (msgspec.convert(each, Heading, from_attributes=True), facts_of(each))
        for each in repository.each(Entry)
    }
    backups = [found[it.name][1] for it in in_order(heading for heading, _ in found.values())]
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
    lines += (
        f"{facts['name']}: {line}"
        for facts in backups
        for line in loss_lines(facts["losses"], facts["lacks_parts_of"])
    )
    lines += (f"{facts['name']}: {UNVERIFIED}" for facts in backups if facts["has_unverified"])
    held = repository.held()
    lines += _held_lines(held, str(repository.target))
    answer = {"backups": backups, "held": msgspec.to_builtins(held)}
    emit(answer, as_json=as_json, text=lambda: "\n".join(lines))


def loss_lines(losses: list[str], lacks_parts_of: list[str] | None) -> list[str]:
    """Say what a backup lacks. A node's note about parts counts only if none were derived."""
    lines = list(map(loss_warning, losses if lacks_parts_of is None else row_losses(losses)))
    if lacks_parts_of:
        lines.append(f"the backup lacks parts of {names_text(lacks_parts_of)}")
    return lines


def names_text(names: Sequence[str], separator: str = "; ") -> str:
    more = ["and others, which --json lists"] if len(names) > _NAMES_SHOWN else []
    return printable(separator.join([*names[:_NAMES_SHOWN], *more]))


def _held_lines(held: Sequence[Held], target: str) -> Iterator[str]:
    for each in held:
        names = names_text(each.names, ", ")
        yield held_text(each.reason, names, each.size_bytes, target, each.names[0])


def verify(repository: Repository, name: str | None, *, as_json: bool) -> int:
    """Check every byte and every reference of one backup or of all, and return the exit code."""
    found, donors = _faults_by_backup(repository, name), Donors(repository)
    lacking: dict[str, list[Reference]] = {}
    errors: dict[str, str] = {}
    for entry in repository.each(Entry, [it for it, own in found.items() if not own]):
        try:
            if name or entry.lacks_parts_of != []:  # The same chunks give the same result.
                lacking[entry.name] = donors.lacking_in(entry, with_small=bool(name))
        except AnelError as error:
            errors[entry.name] = error.text
    lost = {reference for own in lacking.values() for reference in own}
    lost -= {reference for _, reference, _ in donors.donations(lost)}
    backups = [
        {
            "name": name,
            "faults": own,
            "error": errors.get(name, ""),
            "lacks_parts_of": users_of(lacking.get(name, ())),
            "lost": users_of(lost.intersection(lacking.get(name, ()))),
        }
        for name, own in found.items()
    ]
    chunks = {chunk: fault for own in found.values() for chunk, fault in own.items()}
    lines = list(map(_verdict_text, backups))
    lines += [f"{chunk} is {chunks[chunk]}" for chunk in sorted(chunks)[:_FAULTS_SHOWN]]
    if len(chunks) > _FAULTS_SHOWN:
        lines.append(f"and {len(chunks) - _FAULTS_SHOWN:,} more; --json lists all")
    lines += [_ADVICE[fault] for fault in sorted(set(chunks.values()))]
    emit({"backups": backups}, as_json=as_json, text=lambda: "\n".join(lines))
    return EXIT_FAILED if chunks or errors else EXIT_PARTIAL if lost else EXIT_WELL


def _verdict_text(facts: dict[str, Any]) -> str:
    if facts["faults"] or facts["error"]:
        reason = facts["error"] and printable(f": {facts['error']}")
        return f"{facts['name']}: cannot be restored{reason}"
    phrases = []
    if facts["lost"]:
        phrases.append(f"lacks parts that no backup here has, of {names_text(facts['lost'])}")
    if borrowed := sorted({*facts["lacks_parts_of"]} - {*facts["lost"]}):
        phrases.append(
            f"lacks parts that a restore takes from other backups, of {names_text(borrowed)}"
        )
    return "\n".join(f"{facts['name']}: {phrase}" for phrase in phrases or ["whole"])


def _faults_by_backup(repository: Repository, name: str | None) -> dict[str, dict[str, str]]:
    """Return the bad chunks of one backup or of each, oldest first."""
    names = [repository.entry(name).name] if name else None
    names = [each.name for each in in_order(repository.each(Heading, names))]
    if not names:
        raise repository.no_backup()
    faults = repository.faults(names)
    if not faults:
        return {each: {} for each in names}
    try:
        repository.suspect(chunk for chunk, fault in faults.items() if fault == "damaged")
    except CommandFailed as error:  # The target may be read-only for this user.
        tell(f"warning: later backups may go on using the damaged chunks, because {error.text}")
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
    _report(repository.prune(keep, needs=Donors(repository).needs), repository, as_json=as_json)


def release(repository: Repository, name: str, *, as_json: bool) -> None:
    _report(repository.release(name, Donors(repository).needs), repository, as_json=as_json)


def _report(pruned: Pruned, repository: Repository, *, as_json: bool) -> None:
    text = pruned_text(pruned, str(repository.target))
    emit(pruned_facts(pruned), as_json=as_json, text=lambda: text)


def pruned_facts(pruned: Pruned) -> dict[str, Any]:
    def held_for(*reasons: HeldFor) -> list[str]:
        return sorted(name for it in pruned.held if it.reason in reasons for name in it.names)

    return pruned._asdict() | {
        "keep": pruned.keep and pruned.keep._asdict(),
        "held": msgspec.to_builtins(pruned.held),
        "needed": held_for(HeldFor.RESTORE),
        "before_losses": held_for(HeldFor.HISTORY, HeldFor.PARTS),
    }


def pruned_text(pruned: Pruned, target: str) -> str:
    count, size, keep = len(pruned.removed), bytes_text(pruned.freed_bytes), pruned.keep
    text = f"pruned {count} backup{'s' * (count != 1)}, and "
    if pruned.is_versioned:
        text += (
            f"deleted {size}, but the bucket keeps versions: that space is freed only by a "
            "lifecycle rule that expires noncurrent versions"
        )
    else:
        text += f"freed {size}"
    if keep and (keep.daily or keep.weekly):
        text += f"\nthe target keeps {keep.daily} daily and {keep.weekly} weekly backups"
    return "\n".join([text, *_held_lines(pruned.held, target)])


def facts_of(entry: Entry) -> dict[str, Any]:
    names = ("name", "taken_at", "cluster_name", "ring_id", "nodes", "sent_bytes", "losses")
    return {name: getattr(entry, name) for name in names} | {
        "bytes": entry.size_bytes,
        "lacks_parts_of": entry.lacks_parts_of,
        "has_unverified": entry.has_unverified,
        "unfinished": msgspec.to_builtins(entry.unfinished),
    }
