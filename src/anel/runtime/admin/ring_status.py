"""Gathers on a node what `anel status` gathers, so that the console shows the same status.

Source: docs/design/console.md#status.
"""

import asyncio
import shlex
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec

from anel.config.settings import OPERATOR_SOCKET
from anel.coordinator.fault import fault
from anel.doors.http.backend import StatusReport
from anel.doors.http.ring_status.advice import LocalRing
from anel.doors.http.ring_status.joining import joined_status
from anel.doors.http.ring_status.names import Report
from anel.env import NodeId
from anel.node.node import Node
from anel.runtime.net.local_socket import STATUS_ORDERS, ask_on_loop

# Every node works out its whole status for an answer, and the ring's size makes each longer.
_KEPT_MS_MIN, _KEPT_MS_PER_NODE = 2_000, 250
_TIMEOUT_S = 2.0  # As long as a command waits for a node.

type _Answers = dict[str, Report | None]


class RingStatus:
    """Joins this node's present status with recent ones of the others.

    Those are asked again after a few seconds, and at once if this node has noticed a change.

    Args:
        ask_peers: Collects the encoded statuses of the live peers.
        data: The node's folder, if it has one.
    """

    def __init__(
        self,
        node: Node,
        ask_peers: Callable[[Callable[[dict[NodeId, bytes]], None]], None],
        data: Path | None,
    ) -> None:
        self._node = node
        self._ask_peers = ask_peers
        # Only the nodes of `anel up` have numbers, and their folders lie in that of the ring.
        has_number = node.settings.number is not None
        self._ring_folder = data.absolute().parent if data and has_number else None
        self._answers: _Answers = {}
        self._asked_in: object = None  # The situation in which the answers were asked for.
        self._kept_until_ns = 0
        self._waiting: list[Callable[[], None]] = []
        self._task: asyncio.Task[None] | None = None  # The loop holds tasks only weakly.

    def get(self, status: Callable[[], StatusReport], done: Callable[[object], None]) -> None:
        """Pass the joined status to `done`, or the `AnelError` that has prevented it."""
        own, local = status(), self._local_ring()
        states = [(each.id, each.state) for each in own.nodes]
        processes = [(each.get("pid"), each.get("paused")) for each in local.processes]
        situation = own.epoch, own.health.state, states, processes
        if situation == self._asked_in and self._node.env.now_ns() < self._kept_until_ns:
            done(self._joined(lambda: own))
            return
        self._waiting.append(lambda: done(self._joined(status)))
        if len(self._waiting) == 1:
            self._asked_in, self._kept_until_ns = situation, 0
            self._ask_peers(partial(self._on_replies, own, local))

    def _joined(self, status: Callable[[], StatusReport]) -> object:
        try:
            own = msgspec.to_builtins(status())
            return joined_status(own, self._answers | {own["node"]: own}, self._local_ring())
        except Exception as error:  # noqa: BLE001 - It fails this request, nothing else.
            return fault(error)

    def _on_replies(
        self, own: StatusReport, local: LocalRing, replies: dict[NodeId, bytes]
    ) -> None:
        answers: _Answers = {each.id: None for each in own.nodes if not each.is_self}
        # The reply of a node that failed to make its status is empty.
        answers |= {
            peer.hex(): msgspec.json.decode(text or b"{}") for peer, text in replies.items()
        }
        unheard = [
            each
            for each in local.processes
            if each.get("pid")
            and not each.get("paused")
            and answers.get(each["node_id"], {}) is None
        ]
        if unheard:
            self._task = asyncio.create_task(self._ask_in_folders(unheard, answers))
        else:
            self._keep(answers)

    async def _ask_in_folders(self, processes: list[Report], answers: _Answers) -> None:
        """Ask running nodes through their folders, which reaches one that is cut off."""

        async def ask(process: Report) -> None:
            assert self._ring_folder is not None
            path = self._ring_folder / f"node{process['node']}" / OPERATOR_SOCKET
            with suppress(OSError, msgspec.DecodeError):  # The node counts as silent.
                answer = msgspec.json.decode(
                    await ask_on_loop(path, STATUS_ORDERS["/status"], _TIMEOUT_S)
                )
                if answer.get("node") == process["node_id"]:
                    answers[process["node_id"]] = answer

        await asyncio.gather(*map(ask, processes))
        self._keep(answers)

    def _keep(self, answers: _Answers) -> None:
        kept_ms = max(_KEPT_MS_MIN, _KEPT_MS_PER_NODE * len(answers))
        self._answers = answers
        self._kept_until_ns = self._node.env.now_ns() + kept_ms * 1_000_000
        waiting, self._waiting = self._waiting, []
        for answer in waiting:
            answer()

    def _local_ring(self) -> LocalRing:
        """Return what ring.json says, if `anel up` runs this node."""
        if self._ring_folder is None:
            return LocalRing()
        try:
            ring = msgspec.json.decode((self._ring_folder / "ring.json").read_bytes())
        except OSError, msgspec.DecodeError:  # The nodes' own statuses must do.
            return LocalRing()
        own_id = self._node.settings.node.hex()
        if not ring.get("up") or all(each["node_id"] != own_id for each in ring["nodes"]):
            return LocalRing()
        option = f" --data {shlex.quote(str(self._ring_folder))}"
        return LocalRing(ring["nodes"], option, is_supervised=True)
