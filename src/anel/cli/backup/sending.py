"""`anel backup --target`: sends a checkpoint of every node to a target, through one node."""

import json
import time
from contextlib import suppress
from datetime import UTC, datetime
from http.client import HTTPException
from typing import Any

import msgspec

from anel import __version__
from anel.backup.losses import loss_warning, losses_of
from anel.backup.manifest import MANIFEST
from anel.backup.targets.entries import Chunk, Entry, Piece
from anel.backup.targets.progress import Step
from anel.backup.targets.repository import FileChanged, Repository
from anel.backup.targets.retention import Keep
from anel.backup.targets.searching import needed_for_restores
from anel.backup.unfinished import unfinished_of
from anel.cli.backup.target_commands import ARCHIVE_ADVICE, facts_of, pruned_facts, pruned_text
from anel.cli.contact import Contact, Json, ask, why
from anel.cli.failures import CommandFailed, NoAnswer
from anel.cli.screen import bytes_text, emit, nodes_text
from anel.errors import AnelError, RequestFailed
from anel.limits import BACKUP_LISTED_CHUNKS_MAX, BACKUP_TAKE_S
from anel.printable import printable

_ANSWER_S = 60.0  # Longer than a node waits for another.
_TRIES_MAX = 4  # For one read. A node that has restarted has lost its checkpoint anyway.
_PAUSE_S = 0.5
_POLL_S, _POLL_S_MAX = 0.05, 1.0


def send(contact: Contact, repository: Repository, keep: Keep | None, *, as_json: bool) -> None:
    """Back up a ring, and then prune the target unless `keep` is None."""
    repository.names()  # A wrong target fails before any node is paused.
    ring = _Ring(contact)
    if not ring.status["is_ready"] and (problems := ring.status.get("problems")):
        raise CommandFailed(f"no backup was made: {problems[0]}; see `anel status`")
    taken_s = time.time()
    instant = ring.take()
    try:
        entry = Entry(
            name=instant["id"],
            taken_at=f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%f}Z",
            release=__version__,
            cluster_name=ring.status["cluster_name"],
            ring_id=ring.status["ring_id"],
            nodes=len(instant["nodes"]),
            files=ring.files(instant["id"], instant["nodes"]),
        )
        manifests = [ring.manifest(entry, node) for node in instant["nodes"]]
        entry.unfinished, entry.losses = unfinished_of(manifests), losses_of(manifests)
        if instant["missing"]:  # Only an absent node may have a loss on record.
            entry.losses = sorted({*entry.losses, *repository.last_losses(entry.ring_id)})
        archived = repository.add(entry, lambda piece: ring.read(instant["id"], piece))
    except FileChanged as error:
        with suppress(AnelError):  # Otherwise the next run tells the node.
            ring.read(instant["id"], error.piece, has_changed=True)
        raise CommandFailed(
            f"no backup was made: {error.text}, so its node's disk may be damaged; see `anel "
            "status`, and run the backup again"
        ) from error
    except AnelError as error:
        raise CommandFailed(
            f"no backup was made: {error.text}; the next run sends only what is still missing"
        ) from error
    finally:
        with suppress(AnelError):  # Nodes also drop old checkpoints by themselves.
            ring.ask("drop", instant=instant["id"])
    target = str(repository.target)
    answer = {"target": target, **facts_of(entry)}
    answer |= {"missing": instant["missing"], "pause_ms": instant["pause_ms"]}
    answer["archived_chunks"] = archived
    lines = [
        f"{entry.name} in {target}: {nodes_text(entry.nodes)}, {bytes_text(entry.size_bytes)}, "
        f"of which {bytes_text(entry.sent_bytes)} were sent; writes paused for "
        f"{instant['pause_ms']} ms",
        *(f"node {node[:8]} was away; the others hold its rows" for node in instant["missing"]),
        *(printable(each.warning()) for each in entry.unfinished),
        *map(loss_warning, entry.losses),
    ]
    if archived:
        lines.append(f"{archived:,} archived chunks were sent again; {ARCHIVE_ADVICE}")
    try:
        ring.ask("record", name=entry.name, target=target, taken_s=taken_s)
        if keep is not None:
            pruned = repository.prune(keep, entry.name, needed_for_restores)
            answer |= pruned_facts(pruned)
            lines.append(pruned_text(pruned))
    except AnelError as error:
        raise CommandFailed(f"the backup {entry.name} is whole, but {error.text}") from error
    emit(answer, as_json=as_json, text=lambda: "\n".join(lines))


class _Ring:
    """Sends POST /backup requests to the first node that answered."""

    def __init__(self, contact: Contact) -> None:
        self.status = contact.get("/status")
        self._address = contact.answered

    def take(self) -> dict[str, Any]:
        return dict(self.ask("take"))

    def files(self, instant: str, nodes: list[str]) -> dict[str, list[Chunk]]:
        """Wait until all nodes have hashed their files; a path begins with its node's id."""
        found: dict[str, list[Chunk]] = {}
        shared: dict[Chunk, Chunk] = {}  # Replicas have the same parts, which take memory once.
        counts = dict.fromkeys(nodes, 0)
        total_bytes = dict.fromkeys(nodes, 0)
        waiting, step, done_bytes = list(nodes), Step("hashing"), 0
        poll_s = _POLL_S
        while waiting:
            time.sleep(poll_s)
            poll_s = min(_POLL_S_MAX, max(_POLL_S, 1.25 * poll_s))
            for node in list(waiting):
                page = self._insist(
                    "list",
                    node=node,
                    instant=instant,
                    skip=counts[node],
                    knows_encryption=True,
                    knows_sizes=True,
                )
                files = msgspec.convert(page["files"], dict[str, list[Chunk]])
                for path, chunks in files.items():
                    found[f"{node}/{path}"] = [shared.setdefault(each, each) for each in chunks]
                counts[node] += len(files)
                if sum(map(len, files.values())) >= BACKUP_LISTED_CHUNKS_MAX:
                    poll_s = 0  # The node has more.
                total_bytes[node] = page["total_bytes"]
                done_bytes += sum(chunk.size for chunks in files.values() for chunk in chunks)
                if page["is_complete"]:
                    waiting.remove(node)
            step.report(done_bytes, sum(total_bytes.values()))
        return found

    def manifest(self, entry: Entry, node: str) -> dict[str, Any]:
        pieces = entry.pieces_of(f"{node}/{MANIFEST}")
        return dict(json.loads(b"".join(self.read(entry.name, piece) for piece in pieces)))

    def read(self, instant: str, piece: Piece, *, has_changed: bool = False) -> bytes:
        node, _, path = piece.path.partition("/")
        answer = self._insist(
            "read",
            node=node,
            instant=instant,
            path=path,
            offset=piece.offset,
            size=piece.chunk.size,
            is_raw=True,
            has_changed=has_changed,
        )
        if not isinstance(answer, bytes):
            raise CommandFailed(
                "the ring runs release 0.4: back it up with that release's command"
            )
        return answer

    def ask(self, do: str, **fields: object) -> Json:
        body = {"do": do, **fields}
        seconds = BACKUP_TAKE_S if do == "take" else _ANSWER_S
        try:
            return ask(self._address, "POST", "/backup", body=body, seconds=seconds)
        except (OSError, HTTPException) as error:
            raise NoAnswer(
                f"the node at {self._address} stopped answering ({why(error)})"
            ) from error

    def _insist(self, do: str, **fields: object) -> Json:
        for _ in range(_TRIES_MAX - 1):
            with suppress(RequestFailed, NoAnswer):
                return self.ask(do, **fields)
            time.sleep(_PAUSE_S)
        return self.ask(do, **fields)
