"""Record rings that agree by Paxos rounds, as release 0.13 leaves them when all nodes are killed.

    python -m tests.formats.make_killed_rings [NAME ...]

Clients count up keys by Redis's INCR, by CQL's IF on a plain and on a serial table, and in
counters. At the chosen moment every process gets SIGSTOP and then SIGKILL, so that none can
finish a round. A recording is kept only if its stores show the wanted state.

Each `killed-NAME.tar.xz` holds

    data/            the folder of `anel up`
    encryption.keys  where passwords are required
    counts.json      a `Count` for each key

It needs the repository's history.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import NamedTuple

import msgspec

from anel.limits import LEAVES
from anel.paxos.acceptor_state import unpack_state
from anel.paxos.state_store import STATE
from anel.raft.log import GROUP, StoredLog
from anel.raft.ranges import keyspaces
from anel.ring import ring_view
from anel.ring.ring import META
from anel.storage.store_copy import StoreCopy
from tests.acceptance.clients import Clients
from tests.acceptance.old_release import RELEASE_0_13, sources
from tests.acceptance.ring import Ring
from tests.formats.make_ring import HERE, NOT_DATA
from tests.formats.make_samples import pack
from tests.process.kit.up_process import REAL, environment, is_running
from tests.process.kit.waiting import HANG_SECONDS, wait_until

KINDS = ("redis", "plain", "serial", "counter")
KEYS_OF_A_KIND = 12
KEYSPACE = "killed"
FIRST = 1_234_567_000  # Such a count can be found among the bytes of an accepted value.
_WRITES_MAX = 2_000  # Of one key.
_WRITES_BEFORE = 3  # Of each key, before the ring is disturbed.
_ATTEMPTS_MAX = 10


@dataclass
class Count:
    """The counts of a key, whose only writer stops at its first error.

    Attributes:
        is_chosen: A majority has accepted the count that was last sent, and no node has committed it.
    """

    acknowledged: int = FIRST
    sent: int = FIRST
    is_chosen: bool = False


class Recording(NamedTuple):
    """A ring, and what it was doing when it was killed.

    Attributes:
        nodes: How many it has in the folder, with one that joins or leaves.
        sites: With several, each has one node and one copy.
        order: The command that was under way.
        has_frozen_node: The last node was suspended before that command, which stalls a switch.
    """

    nodes: int = 3
    sites: int = 1
    order: tuple[str, ...] = ()
    has_frozen_node: bool = False
    has_passwords: bool = False

    @property
    def variables(self) -> dict[str, str]:
        return {"ANEL_PASSWORDS": "required"} if self.has_passwords else {}


_JOIN, _LEAVE, _SWITCH = ("add",), ("leave", "3"), ("ring", "--use-groups")
RECORDINGS = {
    "writes": Recording(),
    "join": Recording(4, order=_JOIN),
    "leave": Recording(4, order=_LEAVE),
    "switch": Recording(order=_SWITCH),
    "stalled-switch": Recording(sites=3, order=_SWITCH, has_frozen_node=True),
    "passwords": Recording(sites=3, has_passwords=True),
}


def archive_of(name: str) -> Path:
    return HERE / f"killed-{name}.tar.xz"


def unpack(name: str, folder: Path) -> dict[str, Count]:
    """Unpack a recording into a folder, and return its counts by key."""
    with tarfile.open(archive_of(name)) as archive:
        archive.extractall(folder)
    counts = json.loads((folder / "counts.json").read_text())
    return {key: Count(**count) for key, count in counts.items()}


def kind_of(key: str) -> str:
    return key.partition("-")[0]


def count_up(clients: Clients, key: str, count: int) -> None:
    """Raise a key by one, to `count`."""
    kind = kind_of(key)
    if kind == "redis":
        assert clients.redis().incr(key) == count
    elif kind == "counter":
        clients.cql.execute(f"UPDATE {KEYSPACE}.counter SET v = v + 1 WHERE k = %s", (key,))
    else:
        update = f"UPDATE {KEYSPACE}.{kind} SET v = %s WHERE k = %s IF v = %s"
        assert clients.cql.execute(update, (count, key, count - 1)).was_applied


class Stored(NamedTuple):
    """What the stores of a killed ring show.

    Attributes:
        view: The latest one.
        nodes: How many have a view. A newcomer without one could not return on other ports.
        unfinished: For each key, the values that were accepted above its highest commit, each
            with the number of nodes that accepted it in one ballot.
        is_opened: A Raft group has taken over some range of `KEYSPACE`.
    """

    view: ring_view.RingView
    nodes: int
    unfinished: dict[str, list[tuple[bytes, int]]]
    is_opened: bool

    @classmethod
    def of(cls, data: Path, keys: list[str]) -> Stored:
        views, states, numbers, opened = [], defaultdict(list), set(), set()
        for database in sorted(data.glob("node*/store/live/db")):
            with closing(StoreCopy(database)) as store:
                if view := store.get_meta(META):
                    views.append(ring_view.decode(view))
                for name, state in store.metas(STATE):
                    for key in (key for key in keys if key.encode() in name):
                        states[key].append(unpack_state(state))
                if state := store.get_meta(keyspaces.META):
                    started = msgspec.msgpack.decode(state)[1]
                    numbers |= {it for it, start in started.items() if start[0] == KEYSPACE}
                for log in StoredLog.all_in(store.metas(GROUP)):
                    for first, last in log.ownership.from_rounds:
                        opened.update(range(first // LEAVES, last // LEAVES + 1))
        unfinished = {}
        for key, own in states.items():
            committed = max(state.committed for state in own)
            votes = Counter(
                (state.accepted, state.accepted_value)
                for state in own
                if state.accepted_value is not None and state.accepted > committed
            )
            if votes:
                unfinished[key] = [(value, nodes) for (_, value), nodes in votes.items()]
        latest = max(views, key=lambda view: view.epoch)
        return cls(latest, len(views), unfinished, bool(numbers & opened))

    def flaw(self, recording: Recording) -> str:
        """Return how the stores differ from the wanted state; empty if they do not."""
        is_switch, view = recording.order == _SWITCH, self.view
        if (view.uses_raft, view.is_switching) != (is_switch, is_switch):
            return f"uses_raft is {view.uses_raft}, and is_switching {view.is_switching}"
        if (view.change is not None) != (recording.order in (_JOIN, _LEAVE)):
            return f"the pending change is {view.change}"
        if self.nodes != recording.nodes:
            return f"only {self.nodes} nodes have stored a view"
        if self.is_opened:
            return "the ranges have been opened"
        kinds = {kind_of(key) for key in self.unfinished}
        # A ring change or a switch holds writes up, so few are in flight.
        if not kinds or (not recording.order and kinds != set(KINDS)):
            return f"values are accepted but not committed only in {sorted(kinds)}"
        return ""

    def has_chosen(self, key: str, count: int) -> bool:
        """Return whether a majority of a stable ring's three replicas has accepted a count."""
        encoded = b"%d" % count if kind_of(key) == "redis" else count.to_bytes(8, "big")
        return self.view.change is None and any(
            nodes >= 2 and encoded in value for value, nodes in self.unfinished.get(key, ())
        )


def _create(clients: Clients, recording: Recording, keys: list[str]) -> None:
    copies = 3 // recording.sites
    for statement in (
        f"CREATE KEYSPACE {KEYSPACE} WITH replication = "
        f"{{'class': 'NetworkTopologyStrategy', 'replication_factor': {copies}}}",
        f"CREATE TABLE {KEYSPACE}.plain (k text PRIMARY KEY, v bigint)",
        f"CREATE TABLE {KEYSPACE}.counter (k text PRIMARY KEY, v counter)",
        f"CREATE TABLE {KEYSPACE}.serial (k text PRIMARY KEY, v bigint) WITH serial = true",
    ):
        clients.cql.execute(statement)
    for key in keys:
        table = f"{KEYSPACE}.{kind_of(key)}"
        if kind_of(key) == "redis":
            clients.redis().set(key, FIRST)
        elif kind_of(key) == "counter":
            clients.cql.execute(f"UPDATE {table} SET v = v + {FIRST} WHERE k = '{key}'")
        else:
            clients.cql.execute(
                f"INSERT INTO {table} (k, v) VALUES ('{key}', {FIRST}) IF NOT EXISTS"
            )


def _write(clients: Clients, key: str, count: Count, is_over: threading.Event) -> None:
    with suppress(
        Exception
    ):  # Each client has its own errors, and the outcome is then unknown.
        while not is_over.is_set() and count.sent < FIRST + _WRITES_MAX:
            count.sent += 1
            count_up(clients, key, count.sent)
            count.acknowledged = count.sent


def _hurry_until(condition: Callable[[], bool]) -> None:
    """Poll without the growing pauses of `wait_until`, since a switch takes under a second."""
    end_s = time.monotonic() + HANG_SECONDS
    while not condition():
        assert time.monotonic() < end_s
        time.sleep(0.002)


def _give_order(ring: Ring, recording: Recording, code: Path, stack: ExitStack) -> None:
    """Start the command, and return once two nodes have logged the view that it proposes."""
    logs = [ring.data / f"node{node}" / "anel.log" for node in range(3)]
    before = [log.read_text().count("ring epoch") for log in logs]
    if recording.has_frozen_node:
        ring.up.signal(2, signal.SIGSTOP)
    command = [sys.executable, "-c", REAL, *recording.order, "--data", str(ring.data)]
    process = subprocess.Popen(command, env=environment() | {"PYTHONPATH": str(code)})
    stack.enter_context(process)
    stack.callback(process.kill)

    def have_learnt() -> bool:
        now = (log.read_text().count("ring epoch") for log in logs)
        return sum(count > earlier for count, earlier in zip(now, before, strict=True)) >= 2

    _hurry_until(have_learnt)
    if recording.order == _JOIN:
        _hurry_until(lambda: "ring epoch" in (ring.data / "node3/anel.log").read_text())


def _kill(ring: Ring) -> None:
    pids = [node["pid"] for node in ring.up.ring()["nodes"] if node["pid"]]
    pids.append(ring.up.process.pid)
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in pids:
            os.kill(pid, number)
    wait_until(lambda: not any(map(is_running, pids)))


def _record(recording: Recording, folder: Path, code: Path) -> dict[str, Count]:
    counts = {f"{kind}-{key:02}": Count() for kind in KINDS for key in range(KEYS_OF_A_KIND)}
    ring = Ring(
        folder / "data",
        recording.nodes - (recording.order == _JOIN),
        *("--agreement", "rounds", "--datacenters", str(recording.sites)),
        sources=code,
        **recording.variables,
    )
    is_over, writers = threading.Event(), []
    with ring, ExitStack() as stack:
        of_nodes = [stack.enter_context(ring.clients(node)) for node in range(3)]
        for (
            clients
        ) in of_nodes:  # They connect at their first use, which threads must not share.
            assert clients.redis().ping()
            assert clients.cql
        _create(of_nodes[0], recording, list(counts))
        for number, (key, count) in enumerate(counts.items()):
            arguments = of_nodes[number % 3], key, count, is_over
            writers.append(threading.Thread(target=_write, args=arguments, daemon=True))
            writers[-1].start()
        wait_until(
            lambda: all(it.acknowledged >= FIRST + _WRITES_BEFORE for it in counts.values())
        )
        if recording.order:
            _give_order(ring, recording, code, stack)
        _kill(ring)
        is_over.set()
        for writer in writers:
            writer.join(HANG_SECONDS)
    return counts


def _forget_processes(file: Path) -> None:
    """Take process ids and a socket's path out of ring.json; elsewhere they name other things."""
    ring = json.loads(file.read_text()) | {"up": None}
    for node in ring["nodes"]:
        node["pid"] = None
    file.write_text(json.dumps(ring, indent=1) + "\n")


def make(name: str, folder: Path) -> None:
    recording, code = RECORDINGS[name], sources(folder, RELEASE_0_13)
    for attempt in range(_ATTEMPTS_MAX):
        (scratch := folder / str(attempt)).mkdir()
        counts, kept = _record(recording, scratch, code), scratch / "kept"
        stored = Stored.of(scratch / "data", list(counts))
        if flaw := stored.flaw(recording):
            print(f"{name}: {flaw}")
            continue
        for key, count in counts.items():
            count.is_chosen = stored.has_chosen(key, count.sent)
        shutil.copytree(
            scratch / "data", kept / "data", ignore=shutil.ignore_patterns(*NOT_DATA)
        )
        _forget_processes(kept / "data/ring.json")
        if recording.has_passwords:
            shutil.copy(scratch / "encryption.keys", kept)
        told = {key: asdict(count) for key, count in counts.items()}
        (kept / "counts.json").write_text(json.dumps(told, indent=1) + "\n")
        pack(kept, archive_of(name))
        chosen = [key for key, count in counts.items() if count.is_chosen]
        print(f"{name}: unfinished are {list(stored.unfinished)}, and chosen {chosen}")
        return
    raise AssertionError(f"{name}: no attempt has reached the state")


if __name__ == "__main__":
    for wanted in sys.argv[1:] or RECORDINGS:
        with tempfile.TemporaryDirectory() as temporary:
            make(wanted, Path(temporary))
