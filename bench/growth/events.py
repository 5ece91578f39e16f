"""The events of a ring's life. Each prepares itself up to its `yield`; the rest is measured."""

import os
import re
import shutil
import socket
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import NamedTuple

from redis import Redis

from anel.limits import GROUP_LOG_MS, MIB
from bench import cql_load
from bench.growth.shapes import Keys, Shape
from bench.meter import Cost, Meter, wait_until
from bench.servers import START_WAIT_S, Server, page

DELETED = 10
REPORTS = 20  # One would be lost in the work of an idle ring.
# An equal node would get the one large partition only by chance. This one gets nearly all ranges.
_ADD = ["add", "--capacity", "3"]
_RESTORED = 0  # The number of a thing that no other event changes.


class Result(NamedTuple):
    """An event's cost, and the most CPU time for which a node served no client meanwhile."""

    cost: Cost
    stall_ms: float


class Life:
    """A ring of three with quiet data of one shape. `folder` has the files of the hooks."""

    def __init__(self, server: Server, folder: Path, shape: Shape, count: int) -> None:
        self._server, self._folder, self._shape = server, folder, shape
        self._target = folder / "target"
        self._redis = Redis(*server.addresses[0], socket_timeout=START_WAIT_S)
        self._random = Random(count)
        self._count = count
        self._is_purged = False
        self._deleted: list[int] = []
        self.meter = Meter(folder)

    def grow(self, step: int, goal: int) -> int:
        """Add up to `step` things on the way to `goal`, and return how many there are."""
        count = min(self._count + step, goal)
        self._shape.put(range(self._count, count))
        self._count, self._is_purged = count, False
        print(f"{count:,} of {goal:,} are written", file=sys.stderr)
        if count == goal:
            shutil.rmtree(self._target, ignore_errors=True)
            # Some of the work for these writes comes later.
            time.sleep(2 * GROUP_LOG_MS / 1000)
            self._compact()
        return count

    def play(self, name: str) -> Result:
        """Measure an event.

        A small one is played twice, and the lesser figures count. Otherwise it would be blamed for
        a compaction that the writes before it have made due.
        """
        first = self._measure(name)
        if not EVENTS[name].is_small or EVENTS[name].may_be_linear:
            return first
        second = self._measure(name)
        return Result(
            Cost(*map(min, first.cost, second.cost, strict=False)),
            max(first.stall_ms, second.stall_ms),
        )

    def _measure(self, name: str) -> Result:
        """Play an event from one rest of the ring to the next."""
        steps, stalls = EVENTS[name].steps(self), self._folder / "stalls"

        def go_on() -> None:
            next(steps, None)
            self.meter.rest()

        go_on()
        stalls.write_text("")
        cost = self._cost(go_on)
        stall_ms = max(map(float, stalls.read_text().split()), default=0)
        self._shape.put(self._deleted)  # Or N would shrink by more than 10 N.
        self._deleted.clear()
        return Result(cost, stall_ms)

    def _cost(self, work: Callable[[], None]) -> Cost:
        """Return the cost of some work, with the bytes sent by the nodes that end meanwhile.

        A node that leaves sends all rows of the groups that it leads.
        """
        before = {it.pid: it.metric("anel_link_bytes_sent_total") for it in self.meter.nodes()}
        (ended := self._folder / "ended").write_text("")
        cost = self.meter.cost(work)
        totals = (map(int, line.split()) for line in ended.read_text().splitlines())
        sent = sum(total - before.get(pid, 0) for pid, total in totals)
        return cost._replace(sent=cost.sent + sent / MIB)

    def _delete_some(self, count: int) -> None:
        for number in self._some(count):
            self._shape.delete(number)
            self._deleted.append(number)

    def _some(self, count: int) -> list[int]:
        return self._random.sample(
            range(_RESTORED + 1, self._count), min(count, self._count - 1)
        )

    def _last_node(self) -> int:
        return self.meter.nodes()[-1].number

    def _purge(self) -> None:
        order = self._folder / "purge"
        order.touch()
        nodes, ordered_s = self.meter.nodes(), order.stat().st_mtime
        time.sleep(GROUP_LOG_MS / 1000)  # It waits for the Raft logs, and each scrape counts.
        wait_until(
            lambda: all(it.metric("anel_purged_to_seconds") >= ordered_s for it in nodes)
        )
        self._is_purged = True

    def _compact(self) -> None:
        """Do the work that RocksDB has put off, which would fall on some later event."""
        self.meter.rest()
        (self._folder / "compact").touch()

    def _back_up(self) -> None:
        self.meter.run("backup", "--target", self._target)

    def _need_backup(self) -> None:
        if not self._target.exists():
            self._back_up()

    def _cql(self, text: str) -> None:
        with socket.create_connection(self._server.cql[0], START_WAIT_S) as link:
            cql_load.start(link)
            cql_load.ask(link, cql_load.QUERY, cql_load.long_string(text) + b"\0\4\0")

    def _need_purge(self) -> None:
        """The first purge after the load may read all of it."""
        if not self._is_purged:
            self._delete_some(1)
            self._purge()

    def purge_after_crash(self) -> Iterator[None]:
        self._need_purge()
        self.meter.kill(number := self._last_node())
        self.meter.run("start", number)
        self.meter.settle()
        self._delete_some(1)
        yield
        self._purge()

    def deletion(self) -> Iterator[None]:
        self._need_purge()
        node = self.meter.nodes()[0]
        removed = node.metric("anel_purge_removed_total")
        yield
        self._delete_some(DELETED)
        self._purge()
        assert node.metric("anel_purge_removed_total") > removed

    def emptying(self) -> Iterator[None]:
        cql_load.create(self._server.cql[0], 3)
        for key in range(DELETED):
            self._cql(
                f"INSERT INTO bench.bench (k, v) VALUES ('{key}', '{os.urandom(99).hex()}')"
            )
        yield
        self._cql("TRUNCATE bench.bench")

    def _sweep(self, *, is_hurried: bool) -> None:
        (draft := self._folder / "order").write_text("hurry" * is_hurried)
        order = draft.rename(self._folder / "sweep")
        wait_until(lambda: not order.exists())

    def hurried_sweep(self) -> Iterator[None]:
        yield
        self._sweep(is_hurried=True)

    def sweep(self) -> Iterator[None]:
        self._sweep(is_hurried=True)  # The load has earned that one.
        self._shape.put(self._some(self._shape.FEW))
        yield
        self._sweep(is_hurried=False)

    def _reports(self, ask: Callable[[], object]) -> Iterator[None]:
        yield
        for _ in range(REPORTS):
            ask()

    def scrape(self) -> Iterator[None]:
        return self._reports(lambda: page(self._server.http[0], "/metrics"))

    def status(self) -> Iterator[None]:
        return self._reports(lambda: page(self._server.http[0], "/status"))

    def _await_key_count(self) -> None:
        """The leaders count their keys once, in the background, and then follow the writes."""
        least = self._count // 2 if isinstance(self._shape, Keys) else 0
        wait_until(lambda: sum(it["keys"] for it in self._databases()) >= least)

    def _databases(self) -> list[dict[str, int]]:
        return [it for name, it in self._redis.info().items() if re.fullmatch(r"db\d+", name)]

    def first_info(self) -> Iterator[None]:
        yield
        self._await_key_count()

    def info(self) -> Iterator[None]:
        self._await_key_count()
        return self._reports(self._databases)

    def first_backup(self) -> Iterator[None]:
        shutil.rmtree(self._target, ignore_errors=True)
        yield
        self._back_up()

    def second_backup(self) -> Iterator[None]:
        self._need_backup()
        self._shape.put(self._some(self._shape.FEW))
        yield
        self._back_up()

    def _restore(self, *options: object) -> Iterator[None]:
        self._need_backup()
        value = self._shape.get(_RESTORED)
        self._shape.delete(_RESTORED)
        leader = max(self.meter.nodes(), key=lambda it: it.metric("anel_groups_led"))
        contact = "{}:{}".format(*leader.http)  # Another node would send all rows once more.
        yield
        self.meter.run("restore", self._target, "--contact", contact, *options)
        assert self._shape.get(_RESTORED) == value

    def restore_one(self) -> Iterator[None]:
        return self._restore(*self._shape.place(), "--key", _RESTORED)

    def restore(self) -> Iterator[None]:
        yield from self._restore("--replace")
        self._compact()

    def restart(self) -> Iterator[None]:
        yield
        self.meter.run("stop", number := self._last_node())
        self.meter.run("start", number)
        self.meter.settle()

    def absence(self) -> Iterator[None]:
        self.meter.run("stop", number := self._last_node())
        self._shape.put(self._some(self._shape.FEW))
        time.sleep(GROUP_LOG_MS / 1000 + 2)  # The Raft logs forget these writes.
        yield
        self.meter.run("start", number)
        self.meter.settle()

    def _resize(self, count: int) -> None:
        if (present := len(self.meter.nodes())) != count:
            self.meter.run(*(_ADD if present < count else ["leave", self._last_node()]))
            self.meter.settle(count)
            self._compact()

    def join(self) -> Iterator[None]:
        yield
        self._resize(4)

    def leave(self) -> Iterator[None]:
        yield
        self._resize(3)

    def refill(self) -> Iterator[None]:
        self.meter.kill(number := self._last_node())
        yield
        self.meter.run("replace", number)
        self.meter.settle()
        self._compact()


class Event(NamedTuple):
    """An event, and how its cost may grow.

    Attributes:
        is_small: It should cost what it changes. The others should be linear.
        may_be_linear: It is small, but happens once after a start, and may read all keys if that is cheap.
        sends_logs: It sends the stores' commit logs, whose size varies whatever is stored.
        checks_target: It reads a share of a target again, and the references to all parts.
        is_relayed: Chance decides which replica supplies a part, and so whether it crosses a link.
        compacts: It rewrites the SST files at the bounds of a range, whose size is limited.
    """

    steps: Callable[[Life], Iterator[None]]
    is_small: bool = True
    may_be_linear: bool = False
    sends_logs: bool = False
    checks_target: bool = False
    is_relayed: bool = False
    compacts: bool = False


EVENTS = {  # In the order in which they are played.
    "first-backup": Event(Life.first_backup, is_small=False, is_relayed=True),
    "second-backup": Event(Life.second_backup, sends_logs=True, checks_target=True),
    "restore-one": Event(Life.restore_one),
    "purge-after-crash": Event(Life.purge_after_crash, is_small=False),
    "deletion": Event(Life.deletion),
    "emptying": Event(Life.emptying, compacts=True),
    "hurried-sweep": Event(Life.hurried_sweep, is_small=False),
    "sweep": Event(Life.sweep),
    "scrape": Event(Life.scrape),
    "first-info": Event(Life.first_info, may_be_linear=True),
    "info": Event(Life.info),
    "status": Event(Life.status),
    "restart": Event(Life.restart),
    "absence": Event(Life.absence),
    "join": Event(Life.join, is_small=False),
    "leave": Event(Life.leave, is_small=False),
    "refill": Event(Life.refill, is_small=False),
    "restore": Event(Life.restore, is_small=False),
}
