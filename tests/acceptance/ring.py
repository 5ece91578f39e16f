"""A ring of `anel up` with its default settings, as the operations of the table handle it."""

import base64
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from http.client import HTTPException
from itertools import count
from pathlib import Path
from typing import Any, Self

from anel.registry import DOORS, INTERNODE_PORT
from tests.acceptance.clients import NO_LOGIN, ROOT, Clients, HttpError, Login
from tests.acceptance.sample import SECRET, Sample
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, OFFSETS, own_offset
from tests.process.kit.up_process import REAL, UpProcess, environment, is_running
from tests.process.kit.waiting import HANG_SECONDS, TIMEOUT_MS, wait_until

FUNCTIONS = ("--functions", str(Path(__file__).with_name("functions") / "functions.toml"))
_SPARE_NODES = 4  # Ports for the nodes that join.
# The members in samples send no heartbeats. Releases before 0.4 lack this setting.
LONG_SESSIONS = {"ANEL_KAFKA_CONSUMER_SESSION_TIMEOUT_MS": "1800000"}
_numbers = count(1)


class Ring:
    """A running ring with the superuser `ROOT`; leaving the block stops it.

    Args:
        data: Its folder: a new one, or that of a stopped ring.
        nodes: How many.
        options: Of `anel up`.
        sources: Of the release that runs it and its commands; by default, this one.
        has_roles: False for a release, or a folder of one, without roles: nobody logs in.
        settles: False for a ring that may start with a node down.
        variables: Of its environment, beside long timeouts.

    Attributes:
        members: The numbers of its nodes, without those that are out; whoever changes the ring keeps them up to date.
        timeout_ms: How long its rows may take to move.
    """

    def __init__(
        self,
        data: Path,
        nodes: int,
        *options: str,
        sources: Path | None = None,
        has_roles: bool = True,
        settles: bool = True,
        **variables: str,
    ) -> None:
        self.data = data
        self.members = list(range(nodes))
        self.timeout_ms = TIMEOUT_MS
        self._options = ("--nodes", str(nodes), *options)
        self._release = {} if sources is None else {"PYTHONPATH": str(sources)}
        self._variables = LONG_NODE_TIMEOUTS | (self._release or LONG_SESSIONS) | variables
        if variables.get("ANEL_PASSWORDS") == "required":  # Access keys are stored encrypted.
            keys = data.parent / "encryption.keys"
            if not keys.exists():
                keys.write_bytes(base64.b64encode(os.urandom(32)))
            self._variables.setdefault("ANEL_ENCRYPTION_KEYS", str(keys))
        if sources is None:  # A sample has such settings, also where passwords are required.
            self._variables.setdefault("ANEL_AWS_ACCEPT_UNENFORCED_SETTINGS", "true")
        self._root = ROOT if has_roles else NO_LOGIN
        self._settles = settles
        self._running = ExitStack()

    def __enter__(self) -> Self:
        is_new = not self.data.exists()
        offset = self._choose_offset()
        with ExitStack() as starting:
            self.up = UpProcess(
                self.data, *self._options, "--port-offset", offset, variables=self._variables
            )
            starting.enter_context(self.up)
            if is_new and self._root is ROOT:
                self.add_role(ROOT, "--superuser")
            if self._settles:
                self.settle()
            self._running = starting.pop_all()
        return self

    def _choose_offset(self) -> str:
        """Return a free port offset, but for a twin none that its parent has had."""
        file = self.data / "ring.json"
        parent = json.loads(file.read_text()).get("parent", {}) if file.exists() else {}
        hundreds = {(port - INTERNODE_PORT) // 100 for port in parent.get("ports", ())}
        offsets = (own_offset(len(self.members) + _SPARE_NODES) for _ in OFFSETS)
        return next(each for each in offsets if int(each) // 100 not in hundreds)

    def __exit__(self, *outcome: Any) -> None:
        self._running.__exit__(*outcome)

    def anel(self, *words: object) -> str:
        """Run a command on the ring's folder; return its output."""
        done = self._run(*words)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def _run(self, *words: object) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, "-c", REAL, *map(str, words), "--data", str(self.data)],
            env=environment() | self._release,
            capture_output=True,
            text=True,
            check=False,
            timeout=HANG_SECONDS,
        )

    def add_role(self, login: Login, *options: str) -> None:
        file = self.data.parent / "password"
        file.write_text(login.password)
        command = ("role", "add", login.name, "--password-file", file, *options)
        # A new ring of an earlier release refuses roles until its nodes have heard of each other's releases.
        wait_until(lambda: self._run(*command).returncode == 0)

    def _facts(self, node: int) -> dict[str, Any]:
        return {facts["node"]: facts for facts in self.up.ring()["nodes"]}[node]

    def clients(self, node: int | None = None, login: Login | None = None) -> Clients:
        """Return the clients of a node and a role; by default, of the first node and of root."""
        facts = self._facts(self.members[0] if node is None else node)
        ports = {door: int(facts[door].rpartition(":")[2]) for door in DOORS if facts.get(door)}
        needs_login = self._variables.get("ANEL_PASSWORDS") == "required"
        return Clients(ports, login or self._root, self.anel, needs_login=needs_login)

    def status(self, node: int) -> dict[str, Any]:
        """Return a node's view of the ring; an empty one if it does not answer or has left."""
        try:
            return json.loads(self.clients(node).http("GET", "/status").body)
        except OSError, HTTPException, HttpError, KeyError:
            return {"nodes": []}

    def metric(self, node: int, name: str) -> float:
        """Return a node's metric, added up over its labels."""
        lines = self.clients(node).http("GET", "/metrics").body.decode().splitlines()
        pairs = (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
        return sum(float(value) for key, value in pairs if key.partition("{")[0] == name)

    def settle(self) -> None:
        """Wait until every node says that all are up and in sync, and that nothing is missing."""

        def is_at_rest(node: int) -> bool:
            status = self.status(node)
            nodes = [each for each in status["nodes"] if not each.get("is_out")]
            states = [(each["state"], each["in_sync"]) for each in nodes]
            are_up = states == [("up", True)] * len(self.members)
            return are_up and status["is_ready"] and not (status["change"] or status["behind"])

        try:
            wait_until(lambda: all(map(is_at_rest, self.members)), within_ms=self.timeout_ms)
        except AssertionError as error:
            raise AssertionError([self.status(node) for node in self.members]) from error

    def kill(self, *nodes: int) -> None:
        """Kill nodes at once with -9, and wait until the others have given them up."""
        pids = [self._facts(node)["pid"] for node in nodes]
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not any(self._facts(node)["pid"] for node in nodes))
        assert not any(map(is_running, pids))
        self._wait_until_dead(*nodes)

    @contextmanager
    def suspended(self, node: int) -> Iterator[None]:
        """Suspend a node's process; the block begins once the others have given it up."""
        os.kill(pid := self._facts(node)["pid"], signal.SIGSTOP)
        try:
            self._wait_until_dead(node)
            yield
        finally:
            os.kill(pid, signal.SIGCONT)

    def _wait_until_dead(self, *nodes: int) -> None:
        def knows(node: int) -> bool:
            dead = [
                each["id"] for each in self.status(node)["nodes"] if each["state"] == "dead"
            ]
            return set(dead) >= {self._facts(each)["node_id"] for each in nodes}

        wait_until(lambda: all(knows(node) for node in self.members if node not in nodes))

    def start(self, *nodes: int) -> None:
        for node in nodes:
            self.anel("start", node)
        self.settle()

    def lose(self, node: int) -> None:
        """Kill a node, and wait until the others have copied its rows by themselves."""
        self.kill(node)
        self.members.remove(node)
        self.settle()

    def get_back(self, node: int) -> None:
        """Start a node that is out, and wait until it has its share again."""
        self.members.append(node)
        self.start(node)

    def write(self, samples: Iterable[Sample]) -> None:
        with self.clients() as clients:
            for sample in samples:
                sample.write(clients)

    def change(self, samples: Iterable[Sample], node: int | None = None) -> None:
        """Change each sample, and check that the change shows."""
        with self.clients(node) as clients:
            for sample in samples:
                before = sample.read(clients)
                change(sample, clients)
                assert sample.read(clients) != before, sample.name

    def read(self, samples: Iterable[Sample]) -> dict[str, str]:
        """Return what the samples hold before an operation, by name."""
        with self.clients() as clients:
            found = {sample.name: repr(sample.read(clients)) for sample in samples}
        assert [name for name, text in found.items() if SECRET not in text] == []
        return found

    def read_everywhere(self, samples: list[Sample]) -> dict[str, set[str]]:
        """Return the different answers that the nodes give for each sample, errors too."""
        found: dict[str, set[str]] = {sample.name: set() for sample in samples}
        for node in self.members:
            with self.clients(node) as clients:
                for sample in samples:
                    try:
                        found[sample.name].add(repr(sample.read(clients)))
                    except Exception as error:  # noqa: BLE001 - It fails this sample's test alone.
                        found[sample.name].add(repr(error))
        return found


def change(sample: Sample, clients: Clients) -> None:
    """Change a sample in a way that it was not changed before."""
    sample.change(clients, next(_numbers))


class Survival:
    """What the samples held before an operation, and what each node says after it."""

    def __init__(self, before: dict[str, str], after: dict[str, set[str]]) -> None:
        self._before = before
        self._after = after

    def check(self, sample: Sample) -> None:
        before, after = self._before[sample.name], self._after[sample.name]
        assert after == {before}, f"before: {before}\nafter: {after - {before}}"
