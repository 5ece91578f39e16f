"""A ring, its backup target, and what both must hold; `Life.check` and `Life.judge` are the rules."""

import json
import re
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryFile
from typing import NamedTuple

from tests.acceptance.life.things import LABELS
from tests.acceptance.ring import FUNCTIONS, LONG_SESSIONS, Ring
from tests.process.kit.up_process import REAL, ROOT, environment
from tests.process.kit.waiting import HANG_SECONDS, wait_until

MACHINES = Path(__file__).with_name("machines")
_REPORTED_MS = 60_000  # A node names a loss within seconds.


@dataclass(frozen=True)
class Unreadable:
    """The reading of a sample whose client got an error."""

    error: str = field(compare=False)


class Outcome(NamedTuple):
    """How a command ended; `text` has both of its outputs."""

    code: int
    output: str
    text: str

    @property
    def answer(self):
        return json.loads(self.output)


@dataclass
class Memory:
    """What the samples must read as, by name.

    Attributes:
        expected: In the ring, now.
        lost: The samples whose loss was reported. `expected` has what was left of them.
        backups: In each backup, by its name. The first is the sound one.
        image: In the old image of node 0's folder.
        untouched: The samples that no client has changed since the sound backup.
        given_up: In the store whose loss was accepted.
    """

    expected: dict = field(default_factory=dict)
    lost: set = field(default_factory=set)
    backups: dict = field(default_factory=dict)
    image: dict = field(default_factory=dict)
    untouched: set = field(default_factory=set)
    given_up: dict = field(default_factory=dict)

    @property
    def sound(self):
        return next(iter(self.backups))


class Life(ExitStack):
    """One ring runs at a time, in a folder beside the target; leaving the block stops it.

    Attributes:
        sources: Of the release that runs the commands and the nodes.
        has_all: It holds all samples, which need roles and functions.
        variables: Of the rings that are started from now on.
        refusals: For each command that its fault may refuse, a pattern of the message.
        unmendable_topic: The one whose lost part no backup has, if there is one.
    """

    def __init__(self, folder, samples, memory, sources, *, has_all):
        super().__init__()
        self.folder, self.target = folder, folder / "target"
        self.samples, self.memory = samples, memory
        self.sources, self.has_all = sources, has_all
        self.variables = {"ANEL_HEAL_AFTER_S": "2"}
        self.refusals = {}
        self.unmendable_topic = None
        self.ring = None
        self._running = self.enter_context(ExitStack())

    # Rings

    def start(self, name=None, nodes=None, *options, has_functions=True):
        """Stop the ring, and start the one in a folder, by default the same; `nodes` makes a new one."""
        self.stop()
        data = self.folder / name if name else self.ring.data
        self.ring = ring = Ring(
            data,
            nodes or len(_numbers_in(data)),
            *options,
            *(FUNCTIONS if self.has_all and has_functions else ()),
            sources=self.sources,
            has_roles=self.has_all,
            settles=False,
            PYTHONPATH=f"{MACHINES}:{self.sources}:{ROOT}",
            **LONG_SESSIONS | self.variables,
        )
        self._running.enter_context(ring)
        self.settle()
        if nodes and nodes > 1:
            ring.anel("ring", "--suspend-healing", "1d")

    def stop(self):
        self._running.close()

    def set_machine(self, node, **variables):
        """Give a node these variables, and no others of its own, from its next start on."""
        file = Path(f"{self.ring.data}.machines")
        machines = json.loads(file.read_text()) if file.exists() else {}
        file.write_text(json.dumps(machines | {f"node{node}": variables}))

    def restart(self, node):
        self.ring.anel("stop", node)
        self.ring.anel("start", node)
        self.settle()

    def store(self, node):
        return self.ring.data / f"node{node}" / "store"

    @property
    def nodes(self):
        """The numbers of all nodes, also of those that are down."""
        return _numbers_in(self.ring.data)

    def status(self):
        return self.run("status", "--json").answer

    def is_stranded(self):
        """Return whether a store is set aside that no other node can refill."""
        steps = (self.ring.status(node).get("next_step", "") for node in self.ring.members)
        return any("anel salvage" in step for step in steps)

    def settle(self):
        """Wait until the running nodes serve and no rows move, or the ring is stranded."""
        ring = self.ring
        ring.members = [each["node"] for each in ring.up.ring()["nodes"] if each["pid"]]

        def is_at_rest(node):
            status = ring.status(node)
            serving = [
                each
                for each in status["nodes"]
                if each["state"] == "up" and each["in_sync"] and not each["lacks_serial_rows"]
            ]
            return (
                len(serving) == len(ring.members)
                and status["is_ready"]
                and not status["change"]
            )

        wait_until(
            lambda: all(map(is_at_rest, ring.members)) or self.is_stranded(),
            showing=lambda: self.run("status").text,
        )

    # Commands

    @contextmanager
    def running(self, *words):
        """Yield a command's process, and a function that returns its outcome; then kill it."""
        words = [*map(str, words), "--data", str(self.ring.data)]
        with (
            TemporaryFile("w+") as output,
            TemporaryFile("w+") as errors,
            subprocess.Popen(
                [sys.executable, "-c", REAL, *words],
                env=environment()
                | {"PYTHONPATH": str(self.sources), "TMPDIR": str(self.folder)},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=errors,
            ) as process,
        ):

            def outcome():
                process.kill()
                code = process.wait()
                output.seek(0)
                errors.seek(0)
                printed = output.read()
                text = errors.read() + printed
                print(f"$ anel {' '.join(words[:-2])} -> {code}\n{text[:1500]}")
                assert "Traceback" not in text, text
                return Outcome(code, printed, text)

            try:
                yield process, outcome
            finally:
                process.kill()

    def run(self, *words):
        with self.running(*words) as (process, outcome):
            process.wait(HANG_SECONDS)
            return outcome()

    def succeed(self, *words):
        done = self.run(*words)
        assert done.code == 0, done.text
        return done

    def kept(self):
        """Return the names of the target's backups, in the order in which they were taken."""
        present = {path.stem for path in self.target.glob("backups/*.json")}
        return [name for name in self.memory.backups if name in present]

    def remember(self, done):
        """Note what the backup must hold that a command has taken, and return its name."""
        self.memory.backups[name := done.answer["name"]] = dict(self.memory.expected)
        return name

    # Clients

    def read(self, node=None, samples=None):
        found = {}
        with self.ring.clients(node) as clients:
            for sample in samples or self.samples:
                try:
                    found[sample.name] = repr(sample.read(clients))
                except Exception as error:  # noqa: BLE001 - Each client has its own; the rules judge them.
                    found[sample.name] = Unreadable(repr(error))
        return found

    def change(self, samples):
        self.ring.change(samples)
        self.memory.expected |= self.ring.read(samples)
        self.memory.untouched -= {sample.name for sample in samples}

    # Rules

    def take_as_lost(self, names):
        """Expect of samples whose loss was reported only what is left of them."""
        found = self.read()
        lost = {name for name in names if found[name] != self.memory.expected[name]}
        self.memory.expected |= {name: found[name] for name in lost}
        self.memory.lost |= lost

    def check(self, samples=None):
        """Each sample reads as it was written through every node, or the status reports its loss.

        Returns:
            The last node's readings; none if the ring serves no client.
        """
        found = {}
        for node in self.ring.members:
            if self.is_stranded():
                return {}
            found = self.read(node, samples)
            wrong = {name: it for name, it in found.items() if it != self.memory.expected[name]}
            if wrong and not self.ring.status(node).get("restores"):
                self._check_reported(node, wrong)
        return found

    def _check_reported(self, node, wrong):
        def described():
            return "".join(
                f"\n{name} at node {node}: {it}\n  expected: {self.memory.expected[name]}"
                for name, it in wrong.items()
            )

        assert all(isinstance(it, Unreadable) for it in wrong.values()), described()

        def is_reported():
            problems = str(
                [self.ring.status(each).get("problems") for each in self.ring.members]
            )
            named = {name for name, label in LABELS.items() if label in problems}
            return wrong.keys() <= named or self.is_stranded()

        wait_until(
            is_reported,
            within_ms=_REPORTED_MS,
            showing=lambda: f"not reported: {described()}\n{self.run('status').text}",
        )

    def judge(self):
        """Also, what the sound backup had and no client changed is in the ring or in a kept backup."""
        sound = self.memory.backups[self.memory.sound]

        def lacking_in(found, names):
            return {name for name in names if found.get(name) != sound[name]}

        lacking = lacking_in(self.check(), self.memory.untouched)
        for backup in self.kept():
            if lacking:
                self.start(f"proof-{backup}", 1)
                self.run("restore", self.target, "--backup", backup, "--partial")
                lacking = lacking_in(self.read(), lacking)
        assert not lacking, f"neither the ring nor {self.kept()} have {sorted(lacking)}"

    def check_logs(self):
        for log in self.folder.glob("*/node*/anel.log"):
            found = re.search(r".*\nTraceback \(most(.*\n){1,40}", log.read_text())
            assert not found, f"{log}: {found[0]}"


def _numbers_in(data):
    return [each["node"] for each in json.loads((data / "ring.json").read_text())["nodes"]]
