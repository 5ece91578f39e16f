"""`anel salvage`: finds and locks the stores, runs `anel.backup.salvaging`, and prints the outcome."""

import shlex
import shutil
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from anel.backup.losses import losses_in, losses_of, note_loss
from anel.backup.manifest import is_instant, read_manifests
from anel.backup.reading.backup_set import BackupSet
from anel.backup.salvaging.salvage import Origin, Salvage, StandIn, Verdict
from anel.backup.targets.fetching import local_backup
from anel.backup.targets.progress import tell
from anel.cli.backup.backup import node_folders
from anel.cli.backup.node_user import as_node_user
from anel.cli.backup.restore_report import losses_text
from anel.cli.failures import EXIT_PARTIAL, EXIT_WELL, CommandFailed
from anel.cli.screen import emit
from anel.env import NodeId, short
from anel.errors import ConfigurationError, UnknownFormat
from anel.printable import printable
from anel.runtime.identity import STORE, identity_in
from anel.storage.folder import StoreFolder, recorded_format
from anel.storage.layout.file_names import FORMAT, REPORT, SALVAGING
from anel.supervisors.data_folder import DataFolder
from anel.system.paths import exists

_PRIVATE = 0o700  # The result holds all data, and the hashes of all passwords.
_LINES_MAX = 40  # Of losses; about one screen.
_RESTORE = "add --to FOLDER, and restore that backup into an empty ring"


class SalvageOptions(NamedTuple):
    """The options of `anel salvage`; `source` is --from."""

    data: str
    to: Path | None = None
    source: Path | None = None
    store: str | None = None
    schema_from: str | None = None
    accept_older: bool = False


def salvage(options: SalvageOptions, *, as_json: bool) -> int:
    """Run the command, and return its exit code."""
    try:
        answer = run(options)
    except OSError as error:
        raise CommandFailed(f"the salvage has failed, and can be repeated: {error}") from error
    emit(answer, as_json=as_json, text=lambda: _text(answer, options))
    return EXIT_WELL if answer["is_whole"] else EXIT_PARTIAL


def run(options: SalvageOptions) -> dict[str, Any]:
    """Salvage, and return what --json prints."""
    data = DataFolder(options.data)
    # Root reads it before it takes the rights of the node's user.
    stand_in = None if options.schema_from is None else _stand_in(options.schema_from)
    to = options.to
    with ExitStack() as stack:
        nodes: dict[Origin, StoreFolder] = {}
        if not options.source:
            folders = node_folders(data, None, with_ids=False)
            # Taking a lock may create its file, or finish what a crash has interrupted.
            with as_node_user(data.path, folders.values(), data.path):
                nodes = dict(_locked_stores(data, folders, options.store, stack))
            acting = as_node_user(data.path, folders.values(), to or data.path)
            written = stack.enter_context(acting)
            to = to and written
        for folder in nodes.values():
            if to and to.resolve().is_relative_to(folder.root.resolve()):
                raise CommandFailed(f"--to must name a folder outside {folder.root}")
        first = next(iter(nodes.values()), None)
        target = stack.enter_context(_result_folder(to, first))
        job = stack.enter_context(Salvage(target, stand_in, accepts_older=options.accept_older))
        for origin, folder in nodes.items():
            job.add_node(origin, folder, options.store)
        if options.source:
            _add_copies(job, options.source)
        if job.has_peers and options.to is None:
            raise CommandFailed(
                f"a salvaged store must not rejoin other nodes. If they cannot refill it, {_RESTORE}"
            )
        job.copy()
        verdict = job.judge(
            time.time_ns() // 1_000_000, is_whole_ring=not nodes or data.read() is not None
        )
        _refuse(verdict, options)
        job.complete(verdict, time.time())
        answer = _answer(job, verdict, list(nodes.values()))
        if options.to is not None:
            return answer | {"backup": str(target), "report": str(target / REPORT)}
        assert first is not None
        store = job.copies[0].store
        if store.folder != first.live or first.missing_part() or store.findings:
            if not verdict.is_whole:
                note_loss(first.root.parent, "a salvage could not save everything", time.time())
            aside = job.install(first)
            answer |= {"is_installed": True, "report": str(first.live / REPORT)}
            answer["set_aside"] = str(aside or "")
        return answer


def _stand_in(place: str) -> StandIn:
    with (
        local_backup(place, on_demand=True) as local,
        closing(BackupSet(local.folder, local.fetch)) as backup,
    ):
        return StandIn.of(backup)


def _locked_stores(
    data: DataFolder, folders: Mapping[str, Path], wanted: str | None, stack: ExitStack
) -> Iterator[tuple[Origin, StoreFolder]]:
    names = []
    for name, path in folders.items():
        if (identity := identity_in(path)) is None:
            if exists(path / STORE):
                raise CommandFailed(f"{path / 'node.json'} is missing: put that file back")
            continue
        try:
            folder = stack.enter_context(closing(StoreFolder(path / STORE)))
        except ConfigurationError as error:
            raise CommandFailed(f"the node in {path} is running: stop it first") from error
        try:
            recorded_format(folder.root)
        except UnknownFormat as error:
            raise UnknownFormat(
                f"{folder.root / FORMAT} names no format of this release: use the release that "
                "wrote the store, or delete that file if it is damaged"
            ) from error
        names += [each.name for each in folder.stores()]
        # With ids, the results of several machines can be collected in one folder.
        own_name = name if data.read() else f"{name}-{short(identity.node)}"
        losses = () if wanted else tuple(losses_in(path))
        yield Origin(own_name, identity.node, identity.cluster_name, losses), folder
    if not names or (wanted and wanted not in names):
        raise CommandFailed(f"no node in {data.path} has a store {wanted or 'to salvage'}")


def _add_copies(job: Salvage, backup: Path) -> None:
    manifests, damaged = read_manifests(backup)
    losses = tuple(losses_of(manifests.values()))
    for copy, manifest in manifests.items():
        node, name = NodeId(bytes.fromhex(manifest["node_id"])), manifest["cluster_name"]
        may_be_torn = not is_instant([*manifests.values()])
        origin = Origin(f"node-{short(node)}", node, name, losses, may_be_torn)
        job.add_copy(origin, copy, manifest["files"])
    for copy in damaged:
        job.add_unlisted_copy(copy)


@contextmanager
def _result_folder(to: Path | None, store: StoreFolder | None) -> Iterator[Path]:
    """Yield an empty, private folder. Only that of --to keeps anything, and only after a success."""
    if (folder := to) is None:
        assert store is not None
        shutil.rmtree(folder := store.root / SALVAGING, ignore_errors=True)  # Left by a crash.
    existed, is_kept = exists(folder), False
    folder.mkdir(_PRIVATE, parents=True, exist_ok=True)
    if any(folder.iterdir()):
        raise CommandFailed(f"{folder} is not empty: name a new folder with --to")
    with suppress(PermissionError):  # A mounted folder may belong to another user.
        folder.chmod(_PRIVATE)
    try:
        if store and not to and folder.stat().st_uid == 0 != store.root.stat().st_uid:
            raise CommandFailed(
                f"the node could not use a store that root has made: run this as the owner of {store.root}"
            )
        yield folder
        is_kept = to is not None
    finally:
        if not is_kept:
            shutil.rmtree(folder, ignore_errors=True)
            if existed:
                folder.mkdir(_PRIVATE, exist_ok=True)


def _refuse(verdict: Verdict, options: SalvageOptions) -> None:
    reasons = []
    if verdict.obstacle and options.to is None:
        reasons.append(f"{verdict.obstacle}: {_RESTORE}")
    if verdict.has_older and not options.accept_older:
        for line in losses_text(verdict.losses).splitlines():
            tell(line)
        reasons.append("the data listed as older may have an earlier state: add --accept-older")
    if reasons:
        raise CommandFailed(f"nothing was changed, because {'; and '.join(reasons)}")


def _answer(job: Salvage, verdict: Verdict, folders: Sequence[StoreFolder]) -> dict[str, Any]:
    read = [copied.store.folder for copied in job.copies]
    earlier = [
        str(path)
        for folder in folders
        if folder.live in read and not any(path in read for path in folder.stores()[1:])
        for path in folder.stores()[1:]
    ]
    return {
        "is_whole": verdict.is_whole,
        "is_final": verdict.is_final,
        "is_installed": False,
        "stores": {str(it.store.folder): it.store.findings for it in job.copies},
        "left_out": job.left_out,
        "not_read": earlier,
        "losses": [loss._asdict() for loss in verdict.losses],
    }


def _text(answer: dict[str, Any], options: SalvageOptions) -> str:
    stores, losses = answer["stores"], [tuple(each.values()) for each in answer["losses"]]
    lines = [
        f"{path}: {'; '.join(found) or 'all is readable'}" for path, found in stores.items()
    ]
    lines += (f"{name} is left out: {why}" for name, why in answer["left_out"].items())
    lines += (
        f"{path} was set aside earlier, and is read only with --store {Path(path).name}"
        for path in answer["not_read"]
    )
    if losses:
        lines += ["", *losses_text(losses, _LINES_MAX).splitlines()]
        if "report" in answer:
            lines.append(f"the whole list is in {answer['report']}")
    elif answer["is_final"] and "report" in answer:
        lines += ["", "nothing is lost"]
    return "\n".join(map(printable, [*lines, "", *_next_steps(answer, options)]))


def _next_steps(answer: dict[str, Any], options: SalvageOptions) -> Iterator[str]:
    # Without the folder, a restore would go to any ring at the default address.
    ring = DataFolder(options.data).option
    if answer["is_installed"]:
        if answer["set_aside"]:
            yield f"the node's previous store is kept in {answer['set_aside']}"
        yield "the salvaged store is installed: start the node"
    elif "backup" not in answer:
        yield "the node's store is not damaged, so nothing was changed"
    elif answer["is_final"]:
        command = f"anel restore {shlex.quote(answer['backup'])} --roles"
        command += " --partial" * bool(answer["losses"]) + ring
        yield f"next: move the old folders aside, start an empty ring, and run `{command}`"
    else:
        yield (
            f"next: salvage the other machines too, and put {answer['backup']} and their results "
            "into one folder"
        )
        yield f"then start an empty ring, and run `anel restore FOLDER --roles{ring}`, which says what is lost"
