"""The loop of `anel up`: starts, watches and stops the nodes, and runs control commands."""

import contextlib
import os
import re
import time
from collections.abc import Callable
from typing import Any

from anel.errors import AnelError, CommandFailed
from anel.supervisors.control import Answer, ControlSocket
from anel.supervisors.data_folder import DataFolder, write_settings
from anel.supervisors.growth import add_node, drop_node, has_left, numbers_text, reason_to_keep
from anel.supervisors.member import PAUSED, STARTING, STOPPED, STOPPING, Member
from anel.supervisors.ports import release
from anel.supervisors.probe import Probe, waits_for
from anel.supervisors.supervision import Supervision
from anel.system.paths import exists

PROBE_SECONDS = 0.004
SLOW_START_SECONDS = 10.0
SLOW_PROBE_SECONDS = 0.1  # A slow node may wait for another one for hours.
ASK_SECONDS = 1.0  # How often one of the slow nodes is asked for its reason.
FOLDER_SECONDS = 1.0  # How soon it notices that its folder was deleted.

_GROWS = ("add", "replace")
_FAULTS = ("slow", "cut", "unlink", "heal")
_OF_A_NODE = ("start", "drain", "kill", "pause", "resume", "replace", "forget", *_FAULTS)

STOPS = "the ring is stopping; start it again with `anel up` and the same options"


class Supervisor(Supervision[Member]):
    """Runs the nodes of one ring until it is told to stop."""

    def __init__(
        self,
        folder: DataFolder,
        ring: dict[str, Any],
        members: list[Member],
        *,
        hire: Callable[[dict[str, Any]], Member],
        say: Callable[[str], None],
        started_at: float,
    ) -> None:
        super().__init__(members, say)
        self._folder = folder
        self._hire = hire
        self._ring = ring
        self._started_at = started_at
        self.probes: dict[int, Probe] = {}
        self._slow_told: set[int] = set()
        self._asked_at: dict[int, float] = {}
        self._stop_answers: list[Answer] = []
        self._early: list[tuple[dict[str, Any], Answer]] = []
        self._is_unwritten = self._is_deleted = False
        self.ready_after: float | None = None
        self._control = ControlSocket(self._selector, folder, self.order)

    def run(self, when_started: Callable[[], None]) -> bool:
        """Start every node and serve until told to stop and every node has ended.

        Args:
            when_started: Called once, when every node is ready or has exited, or waits while
                another has exited.

        Returns:
            Whether the start was reported and all nodes stopped cleanly.
        """
        self._supervise(self._begin_all, lambda: self._look(when_started))
        return self._all_drained and self.ready_after is not None

    def _begin_all(self) -> None:
        for member in self.members:
            self._begin(member)
        self._note()

    def _look(self, when_started: Callable[[], None]) -> None:
        self._check_folder()
        self.reap()
        self._probe()
        if self._stopping_since is None and self.ready_after is None:
            self.check_start(when_started)

    def _check_folder(self) -> None:
        """End a ring whose folder was deleted. A node that drained would write there again."""
        if self._is_deleted or not self._folder.was_deleted(self._ring):
            return
        self._is_deleted, self._all_drained = True, False
        self._say(f"{self._folder.path} was deleted, so its ring ends")
        self._stopping_since = time.monotonic()
        self._on_stopping()
        for member in self.members:
            if member.state == STOPPED:
                member.engine.let_go()
            else:
                member.engine.kill()

    def check_start(self, when_started: Callable[[], None]) -> None:
        # A node may wait for one that has exited. That needs an operator, who needs the others.
        has_exited = any(member.state == STOPPED for member in self.members)
        if any(m.state == STARTING and not (has_exited and m.waits_for) for m in self.members):
            return
        if all(member.state == STOPPED for member in self.members):
            self._say("no node has started")
            self._stopping_since = time.monotonic()
            return
        self.ready_after = time.monotonic() - self._started_at
        when_started()
        early, self._early = self._early, []
        for order, answer in early:
            self.order(order, answer)

    def _sleep_s_max(self) -> float | None:
        starting = [member for member in self.members if member.state == STARTING]
        if not starting:
            return FOLDER_SECONDS
        return SLOW_PROBE_SECONDS if all(m.waits_for for m in starting) else PROBE_SECONDS

    def _begin(self, member: Member) -> None:
        member.begin(self._started_at)
        self._watch(member)

    def _watch(self, member: Member) -> None:
        number = member.number
        self._slow_told.discard(number)
        self.probes[number] = Probe(
            self._selector, member.address, lambda: self._is_ready(member), member.door
        )

    def _watch_no_more(self, member: Member) -> None:
        probe = self.probes.pop(member.number, None)
        if probe is not None:
            probe.close()

    def _is_ready(self, member: Member) -> None:
        del self.probes[member.number]
        member.serves(time.monotonic())
        member.facts["has_served"] = True
        self._note()
        if self.ready_after is not None:
            self._say(f"{member.name} serves at {member.facts[member.door]}")

    def _probe(self) -> None:
        for probe in list(self.probes.values()):
            probe.attempt()
        late = time.monotonic() - SLOW_START_SECONDS
        slow = [
            member.number
            for member in self.members
            if member.number in self.probes
            and member.started_at < late
            and member.number not in self._slow_told
        ]
        if slow:
            self._slow_told.update(slow)
            self._say(
                f"still starting: node {numbers_text(slow)}; a busy machine takes longer; logs: "
                f"{self._folder.path}/nodeK/anel.log"
            )
        self._ask_slow_node()

    def _ask_slow_node(self) -> None:
        """Ask the slow nodes in turn what they wait for, and report each new reason."""
        now = time.monotonic()
        slow = [m for m in self.members if m.state == STARTING and m.number in self._slow_told]
        if not slow or now - max(self._asked_at.values(), default=0.0) < ASK_SECONDS:
            return
        member = min(slow, key=lambda each: self._asked_at.get(each.number, 0.0))
        self._asked_at[member.number] = now
        reason = waits_for(self._folder.node_folder(member.number))
        for node in self._ring["nodes"]:
            reason = re.sub(rf"\b{node['node_id'][:8]}\b", str(node["node"]), reason)
        if reason and reason != member.waits_for:
            member.waits_for = reason
            self._say(f"{member.name} is not ready: {reason}")

    def reap(self) -> None:
        for member in list(self.members):
            how = member.engine.ended()
            if how is None:
                continue
            self._watch_no_more(member)
            line = member.has_ended(how, self._last_words(member.number))
            if has_left(self._folder.node_folder(member.number)):
                line = self._forget(member)
            self._note()
            if self._stopping_since is None:
                self._say(line)

    def _last_words(self, number: int) -> str:
        log = self._folder.node_log(number)
        with contextlib.suppress(OSError), log.open("rb") as file:
            file.seek(max(0, log.stat().st_size - 4096))
            lines = file.read().decode("utf-8", "replace").split("\n")
            # Indented lines continue a message, as when they point at a syntax error.
            words = [line.strip() for line in lines if line[:1].strip()]
            if words:
                return f" ({words[-1][:400]}; log: {log})"
        return f" (log: {log})"

    def order(self, order: dict[str, Any], answer: Answer) -> None:
        self.reap()  # A client may ask to restart a node before we have noticed its exit.
        what, number = order.get("do"), order.get("node")
        if what == "stop":
            self._stop_answers.append(answer)
            self._stop("`anel down`")
        elif self._stopping_since is not None:
            answer(False, STOPS)
        elif what in _GROWS and self.ready_after is None:
            # Defer membership changes until the ring has formed.
            self._early.append((order, answer))
        elif what == "add" and isinstance(number, int):
            self._add(number, answer, capacity=float(order.get("capacity", 1)))
        elif what in _OF_A_NODE and isinstance(number, int):
            member = next((each for each in self.members if each.number == number), None)
            if member is None:
                known = numbers_text([each.number for each in self.members])
                answer(False, f"there is no node {number}; accepted: {known}")
            elif what == "replace":
                self._add(1, answer, dead=member)
            elif what == "forget":
                self._forget_if_stopped(member, answer)
            elif what in _FAULTS:
                self._order_fault(member, order, answer)
            else:
                self._order_node(member, what, answer)
        else:
            answer(
                False,
                f"unknown command {what!r}: `anel` and the running `anel up` are "
                "different releases",
            )

    def _order_node(self, member: Member, what: str, answer: Answer) -> None:
        def noted(ok: bool, text: str) -> None:
            self._note()  # The client may read ring.json as soon as it has the response.
            answer(ok, text)

        if what == "start" and not exists(self._folder.node_settings(member.number)):
            self._write(settings=True)  # The node's folder was lost; it starts on an empty one.
        line = member.obey(what, noted, time.monotonic())
        if member.state == STARTING and member.number not in self.probes:
            self._watch(member)
        elif member.state == STOPPING:
            self._watch_no_more(member)
        if line:
            self._say(line)
        self._note()

    def _order_fault(self, member: Member, order: dict[str, Any], answer: Answer) -> None:
        """Slow or cut a node's links, or clear all of its faults."""
        from anel.supervisors.link_faults import change_links  # Imports the whole node.

        if order["do"] == "heal" and member.state == STOPPED:
            self._order_node(member, "start", answer)
            return
        if order["do"] == "heal" and member.state == PAUSED:
            self._order_node(member, "resume", lambda _ok, _text: None)
        try:
            line = change_links(member, order, self.members, self._folder)
        except CommandFailed as error:
            answer(False, error.text)
            return
        self._say(line)
        self._note()
        answer(True, line)

    # ------------------------------------------------------------------ membership changes

    def _add(
        self, count: int, answer: Answer, *, dead: Member | None = None, capacity: float = 1.0
    ) -> None:
        """Start new nodes; answer once all of them are ready, or one has failed."""
        if dead is not None and dead.state != STOPPED:
            answer(False, f"{dead.name} is running: only a dead node can be replaced")
            return
        added: list[Member] = []
        before = list(self._ring["nodes"])
        try:
            for _ in range(count):
                facts = add_node(
                    self._folder, self._ring, dead.facts if dead else None, capacity=capacity
                )
                added.append(self._hire(facts))
            write_settings(self._folder, self._ring)
            self._folder.write(self._ring)
        except AnelError as error:
            for facts in [each for each in self._ring["nodes"] if each not in before]:
                drop_node(self._ring, facts)
            for member in added:
                member.engine.let_go()
            answer(False, str(error))
            return
        self.members += added
        waited = len(added)

        def one_is_done(ok: bool, text: str) -> None:
            nonlocal waited
            waited = waited - 1 if ok else -1
            if not ok or waited == 0:
                answer(ok, text if not ok else numbers_text([each.number for each in added]))

        for member in added:
            self._say(member.obey("start", one_is_done, time.monotonic()))
            self._watch(member)
        self._note()

    def _forget_if_stopped(self, member: Member, answer: Answer) -> None:
        if member.state != STOPPED:
            answer(False, f"{member.name} is running: only a stopped node can be forgotten")
            return
        line = self._forget(member)
        self._note()
        self._say(line)
        answer(True, line)

    def _forget(self, member: Member) -> str:
        self.members.remove(member)
        drop_node(self._ring, member.facts)
        self._write(settings=True)
        own = self._folder.node_folder(member.number)
        return reason_to_keep(own) or f"{member.name} has left the ring; {own} can be deleted"

    def _on_stopping(self) -> None:
        for _, answer in self._early:
            answer(False, STOPS)

    def _names(self, members: list[Member]) -> str:
        return f"node {numbers_text([member.number for member in members])}"

    def _note(self) -> None:
        """Write the current state to ring.json, for other commands and the next run."""
        self._ring["up"] = {"pid": os.getpid(), "control": self._control.path}
        for member in self.members:
            member.facts["paused"] = member.state == PAUSED
        if self._ring.get("faults"):  # For `anel.runtime.admin.fault_relay`.
            self._ring["up"]["faults"] = [
                {
                    "node": m.number,
                    "state": m.state,
                    "delay_ms": m.delay_ms,
                    "is_cut": m.is_cut,
                    "cut_links": m.cut_links,
                }
                for m in self.members
            ]
        self._write()

    def _write(self, *, settings: bool = False) -> None:
        """Write ring.json. A failure is only reported, once, because the nodes can go on.

        Args:
            settings: Also write the settings of each node.
        """
        if self._is_deleted or self._folder.was_deleted(self._ring):
            return
        try:
            if settings:
                write_settings(self._folder, self._ring)
            self._folder.write(self._ring)
        except CommandFailed as error:
            if not self._is_unwritten:
                self._say(f"{error}; until it is written, other commands see outdated state")
            self._is_unwritten = True
        else:
            self._is_unwritten = False

    def end(self) -> None:
        self._control.close(is_folder_deleted=self._is_deleted)
        super().end()
        self._ring["up"] = None
        self._write()
        release()
        self._folder.unlock()
        for answer in self._stop_answers:
            answer(self._all_drained, "stopped" if self._all_drained else "stopped by force")
