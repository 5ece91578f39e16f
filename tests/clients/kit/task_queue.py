"""Has a queue library run tasks while nodes are killed with -9 and return.

Workers and senders are processes of the library's own; every tenth task fails at first, every
tenth has a countdown. ANEL_LONG=1 sends 10,000 tasks.
"""

import os
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Literal, Self

from redis import Redis, RedisError

from tests.clients.kit.redis_client import SECONDS_MAX
from tests.process.kit.evidence import IS_LONG, by_length, tell
from tests.process.kit.kills import kill_and_return
from tests.process.kit.live_ring import (
    AS_USERS_HAVE_THEM,
    LONG_NODE_TIMEOUTS,
    addresses,
    metric,
)
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import TIMEOUT_MS, wait_until

TASKS = by_length(50, 10_000)
KILLS = by_length(1, 10)
SENDERS = by_length(1, 2)
WITHIN_MS = by_length(3, 10) * TIMEOUT_MS
# The long form runs on a quiet machine, with the libraries' and the nodes' own timeouts. On a busy
# one redis-py would send a command again after 5 s, and Huey and Dramatiq would lose retries.
TIMEOUT_QUERY = "" if IS_LONG else f"?socket_timeout={SECONDS_MAX}"
NODES = AS_USERS_HAVE_THEM if IS_LONG else LONG_NODE_TIMEOUTS

type Victim = Literal["leader", "home", "other"]


@contextmanager
def running(command: str, folder: Path, environment: dict[str, str]) -> Iterator[None]:
    """Run a worker as a supervisor does: started again when it ends."""
    supervised = f"while true; do {command}; sleep 1; done"
    with (folder / "log").open("a") as log:
        process = subprocess.Popen(
            ["sh", "-c", supervised],
            cwd=folder,
            env=environment,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    try:
        yield
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def leader_of(ring: UpProcess) -> int:
    """Return a node that leads keys of database 0: it appends their writes to the log."""

    def counts() -> list[float]:
        return [
            metric(ring, node, "anel_group_writes_total")
            for node in range(len(addresses(ring)))
        ]

    def probe() -> list[int]:
        before = counts()
        with suppress(RedisError), Redis(*addresses(ring)[0]) as client:
            client.incr("probe")
        leaders = [node for node, count in enumerate(counts()) if count > before[node]]
        return leaders if len(leaders) == 1 else []

    return wait_until(probe, within_ms=WITHIN_MS)[0]


class TaskQueue:
    """A library's workers and senders, all connected to one node of a ring of one or three.

    Args:
        ring: ANEL_URLS names its nodes to the library, ANEL_URL the first of them.
        folder: Where ANEL_TASKS has the library tell what it did.
        workers: Commands, started again when they end.
        send: The command that sends the tasks of range(first, end, step), its last words.

    Attributes:
        home: The workers' node. It does not lead at first, so that requests are forwarded.
        sent: How many tasks were given to senders.
        kills: How often the leader, the workers' node and any node were killed.
    """

    def __init__(
        self, ring: UpProcess, folder: Path, workers: Sequence[str], send: str
    ) -> None:
        self._ring = ring
        self._folder = folder
        self._workers = workers
        self._send = send
        self._stack = ExitStack()
        self._senders: list[subprocess.Popen[bytes]] = []
        self.home = (leader_of(ring) + 1) % len(addresses(ring))
        self.sent = 0
        self.kills: Counter[str] = Counter()
        urls = [f"redis://{host}:{port}" for host, port in addresses(ring)]
        urls.insert(0, urls.pop(self.home))
        self._environment = os.environ | {
            "ANEL_TASKS": str(folder),
            "ANEL_URLS": " ".join(urls),
            "ANEL_URL": urls[0] + TIMEOUT_QUERY,
        }

    def __enter__(self) -> Self:
        for command in self._workers:
            self._stack.enter_context(running(command, self._folder, self._environment))
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def done(self) -> list[int]:
        """List the tasks that have run to their end, once for each time."""
        time.sleep(0.1)  # This is asked again and again, and the workers need the CPU.
        file = self._folder / "done"
        return list(map(int, file.read_text().split())) if file.exists() else []

    def begun(self) -> set[int]:
        """Return the tasks that have run at least once, to their end or to their failure."""
        failed = (int(file.name.partition("-")[2]) for file in self._folder.glob("failed-*"))
        return {*self.done(), *failed}

    def begin_sending(self, first: int, end: int) -> None:
        """Have each task sent until the library returns without an error."""
        self.sent += end - first
        for sender in range(SENDERS):
            numbers = map(str, (first + sender, end, SENDERS))
            process = subprocess.Popen([*self._send.split(), *numbers], env=self._environment)
            self._stack.callback(process.wait)
            self._stack.callback(process.kill)
            self._senders.append(process)

    def send_and_kill(self, tasks: int, kills: int, victims: Sequence[Victim]) -> None:
        """Send tasks in batches, and kill a node in the midst of each."""
        size = tasks // kills
        for kill in range(kills):
            first = kill * size
            self.begin_sending(first, first + size)
            wait_until(
                lambda: len({n for n in self.done() if n >= first}) > size // 5,  # noqa: B023
                within_ms=WITHIN_MS,
            )
            self.kill(victims[kill % len(victims)], spares_home="home" not in victims)

    def kill(self, victim: Victim, *, spares_home: bool = False) -> None:
        """Kill a node with -9 and start it again."""
        leader = leader_of(self._ring)
        other = next(node for node in range(3) if node not in (leader, self.home))
        node = {"leader": leader, "home": self.home, "other": other}[victim]
        if spares_home and node == self.home:
            node = other
        self.kills.update(all=1, leader=int(node == leader), home=int(node == self.home))
        kill_and_return(self._ring, node, by_command=False)

    def wait_for(self, owed: Iterable[int], ran: Callable[[], Iterable[int]]) -> None:
        """Wait until some tasks have run, and all senders have ended well."""
        missing = set(owed)

        def is_over() -> bool:
            missing.difference_update(ran())
            return not missing

        try:
            wait_until(is_over, within_ms=WITHIN_MS)
        finally:
            if missing:
                print(f"{len(missing)} tasks have not run: {sorted(missing)[:100]}")
        assert not any(sender.wait() for sender in self._senders)

    def tell(self, name: str) -> None:
        """Say what was shown."""
        done, kills = self.done(), self.kills
        tell(
            f"{name}: {self.sent} tasks sent, {len(self.begun())} run, {len(set(done))} to their "
            f"end, {len(done) - len(set(done))} repeats; {kills['all']} nodes killed, "
            f"{kills['leader']} times the leader, {kills['home']} times the workers' own"
        )


def check_every_task_ends(
    name: str, queue: TaskQueue, victims: Sequence[Victim] = ("leader", "leader", "other")
) -> None:
    """See every task run to its end, its retry included, while nodes are killed in turn."""
    with queue:
        queue.send_and_kill(TASKS, KILLS, victims)
        queue.wait_for(range(TASKS), queue.done)
        # Idle workers must find back to their node, too. Plain tasks show it: RQ's next scheduler
        # waits a minute for the lock of the last one.
        queue.kill("home")
        queue.begin_sending(TASKS + 2, TASKS + 10)
        queue.wait_for(range(TASKS + 2, TASKS + 10), queue.done)
    queue.tell(name)
