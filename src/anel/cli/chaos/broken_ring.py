"""The ring that `anel chaos` tests: its own, or one that `anel up --faults` runs in a folder.

The running `anel up` kills, pauses and starts processes. Faults of links, clocks and disks are
injected inside each node (`anel.runtime.net.fault_socket`), so they need neither root nor a
firewall. Faults address nodes by *place*, an index into the list of nodes. When a node leaves
permanently, a new node takes over its place.
"""

import contextlib
import os
import shutil
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from anel.chaos.flood import Flood
from anel.chaos.strikes import Kind, Strike
from anel.cli.admin.ring_change import add_nodes, have_leave, replace_dead
from anel.cli.contact import find
from anel.cli.failures import CommandFailed
from anel.cli.local.detach import begin_behind, first_message
from anel.env import Address
from anel.errors import AnelError
from anel.ring.ring_view import Location
from anel.runtime.net.fault_socket import tell_faults
from anel.runtime.net.faults import NO_FAULTS, Faults
from anel.supervisors import node_process
from anel.supervisors.control import tell
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.failures import NodeFailed
from anel.supervisors.up_options import DATA_DEFAULT, UpOptions
from anel.testing.free_ports import free_offset

NODES = 5
RACKS = 3
MEND_SECONDS_MAX = 60.0
MEND_STEP_SECONDS = 0.2
# Run by the nodes of a ring of our own before they import anything else, so that the sweeper
# deletes unused parts within a short run. No setting offers this, since all nodes must agree on it.
_HURRIED_SWEEPS = (
    "from anel import limits;"
    "limits.FILE_SWEEP_PERIOD_MS, limits.PART_LEASE_MS = 4_000, 8_000;"
    "limits.FILE_PART_MS_MAX, limits.FILE_UNNAMED_MS = 10_000, 20_000;"
)


class BrokenRing:
    """A running ring into which faults can be injected.

    Attributes:
        nodes: The ring.json entry of each node. An index into this list is called a place.
        replication: The replication factor of the Redis, AWS and Kafka data.
    """

    def __init__(self, folder: DataFolder) -> None:
        self.folder = folder
        ring = folder.running()
        self.nodes: list[dict[str, Any]] = ring["nodes"]
        self.replication: int = ring["replication"]
        self._addresses: dict[str, list[Address]] = {}
        self._floods: dict[int, Flood] = {}

    @property
    def racks(self) -> list[str]:
        """The rack of each node."""
        return ["/".join(place) for place in self.places]

    @property
    def places(self) -> list[Location]:
        """The datacenter and rack of each node."""
        names = Location._fields
        return [
            Location(**{name: node[name] for name in names if name in node})
            for node in self.nodes
        ]

    @property
    def names(self) -> list[str]:
        """The name of the node in each place."""
        return [f"node {node['node']}" for node in self.nodes]

    def has_door(self, door: str) -> bool:
        """Return whether a door is open on every node."""
        return all(door in node for node in self.nodes)

    def addresses(self, door: str) -> list[Address]:
        """Return a door's address for each place; the list is updated as nodes change."""
        if door not in self._addresses:
            self._addresses[door] = [_address(node[door]) for node in self.nodes]
        return self._addresses[door]

    def strike(self, strike: Strike) -> None:
        """Inject a fault.

        Raises:
            AnelError, OSError: A node's state does not allow the fault.
        """
        for node in strike.nodes:
            if strike.kind in (Kind.KILL, Kind.RACK, Kind.LOSS):
                self._order("kill", node)
            elif strike.kind is Kind.LEAVE:
                self._leave(node)
            elif strike.kind is Kind.PAUSE:
                self._order("pause", node)
            elif strike.kind is Kind.FLOOD:
                self._floods[node] = Flood(self.addresses("resp")[node])
            else:
                self._suffer(node, self._faults_of(strike))

    def mend(self, strike: Strike) -> None:
        """End a fault; if a node has stopped, start it and wait until it is ready."""
        for node in strike.nodes:
            if strike.kind is Kind.PAUSE:
                self._order("resume", node)
            elif strike.kind is Kind.FLOOD:
                self._floods.pop(node).stop()
            elif strike.kind in (Kind.KILL, Kind.RACK):
                self._order("start", node)
            elif strike.kind is Kind.LEAVE:
                self._take_place(node, add_nodes(self.folder, 1, say=_quietly))
            elif strike.kind is Kind.LOSS:
                number = self.nodes[node]["node"]
                self._take_place(node, replace_dead(self.folder, number, say=_quietly))
            elif strike.kind is Kind.FULL_DISK:
                with contextlib.suppress(NodeFailed):  # It may have stopped by itself.
                    self._order("kill", node)
                self._order("start", node)
            else:
                self._suffer(node, NO_FAULTS)

    def mend_all(self) -> None:
        """Clear all faults and bring every node back, whatever state it is in.

        Raises:
            CommandFailed: A node does not come back.
        """
        while self._floods:
            self._floods.popitem()[1].stop()
        until = time.monotonic() + MEND_SECONDS_MAX
        for node in range(len(self.nodes)):
            while (reason := self._mended(node)) is not None:
                if time.monotonic() > until:
                    raise CommandFailed(f"{self.names[node]} did not restart: {reason}")
                time.sleep(MEND_STEP_SECONDS)

    def _mended(self, node: int) -> Exception | None:
        """Try to bring a node back; return the error that prevents it, if any."""
        if all(each["node_id"] != self.nodes[node]["node_id"] for each in self._present()):
            try:
                self._take_place(node, add_nodes(self.folder, 1, say=_quietly))
            except AnelError as error:
                return error
        for what in ("resume", "start"):
            with contextlib.suppress(NodeFailed):  # It is not paused, or runs already.
                self._order(what, node)
        try:
            self._suffer(node, NO_FAULTS)
        except OSError as error:
            return error
        return None

    def _present(self) -> list[dict[str, Any]]:
        nodes: list[dict[str, Any]] = self.folder.running()["nodes"]
        return nodes

    def _leave(self, place: int) -> None:
        number = str(self.nodes[place]["node"])
        have_leave(find(None, self.folder), self.folder, number, say=_quietly)

    def _take_place(self, place: int, number: str) -> None:
        """Record that the node numbered `number` now has the index `place` in `nodes`."""
        node = next(each for each in self._present() if str(each["node"]) == number)
        self.nodes[place] = node
        for door, addresses in self._addresses.items():
            addresses[place] = _address(node[door])

    def _order(self, what: str, place: int) -> None:
        tell(self.folder, {"do": what, "node": self.nodes[place]["node"]})

    def _suffer(self, place: int, faults: Faults) -> None:
        tell_faults(self.folder.node_folder(self.nodes[place]["node"]), faults)

    def _faults_of(self, strike: Strike) -> Faults:
        if strike.kind is Kind.DELAY:
            return Faults(delay_ms=strike.size)
        if strike.kind is Kind.DROP:
            return Faults(drop=strike.size / 100)
        if strike.kind is Kind.SKEW:
            return Faults(skew_ms=strike.size)
        if strike.kind is Kind.FULL_DISK:
            return Faults(full_disk=True)
        own = {self.nodes[node]["node_id"] for node in strike.nodes}
        if strike.kind is Kind.LINK:
            return Faults(cut_links=tuple(own))
        return Faults(cut=tuple(n["node_id"] for n in self.nodes if n["node_id"] not in own))


def _address(text: str) -> Address:
    host, _, port = text.rpartition(":")
    return host, int(port)


def _quietly(_: str) -> None:
    """Discard the progress messages of a ring change; the run prints its own."""


class OwnRing:
    """A ring in a temporary folder, which stops when this process ends in any way."""

    def __init__(self, nodes: int = NODES, *, hurries_sweeps: bool = False) -> None:
        self.path = Path(tempfile.mkdtemp(prefix="anel-chaos-"))
        options = UpOptions()
        options.data = str(self.path)
        options.nodes, options.racks, options.faults = nodes, min(nodes, RACKS), True
        options.port_offset = free_offset(nodes)
        options.json = True  # This sends its progress messages to standard error.
        shell = node_process.SHELL
        node_process.SHELL = _HURRIED_SWEEPS + shell if hurries_sweeps else shell
        try:
            self._ring = begin_behind(options, time.monotonic(), is_held=True)
        finally:
            node_process.SHELL = shell
        message = first_message(self._ring.reader)
        if message["failed"] or not message["all_up"]:
            self.stop()
            raise CommandFailed(
                f"not all nodes started: {message['text'][:500]}; {self.path / 'up.log'} and the "
                "nodes' logs beside it say why"
            )

    def stop(self) -> None:
        """Stop the nodes; their folder stays."""
        os.close(self._ring.holder)
        os.waitpid(self._ring.pid, 0)

    def remove(self) -> None:
        """Delete the folder."""
        shutil.rmtree(self.path, ignore_errors=True)


@contextlib.contextmanager
def empty_ring() -> Iterator[BrokenRing]:
    """Run a ring of one node for the length of a block."""
    own = OwnRing(nodes=1)
    try:
        yield BrokenRing(DataFolder(str(own.path)))
    finally:
        own.stop()
        own.remove()


def find_ring(data: str | None, contact: str | None) -> BrokenRing:
    """Find a ring of this machine that `anel up --faults` runs.

    Args:
        data: The ring's folder; None to ask the node at `contact` for it.
        contact: The HTTP address of a node.

    Raises:
        CommandFailed: No ring runs there, or its nodes do not accept faults.
        NoAnswer: No node listens at the contact.
    """
    if data is None:
        own = find(contact, DataFolder(DATA_DEFAULT)).get("/status")["faults_at"]
        if not own:
            raise CommandFailed(
                f"the node at {contact} does not accept faults: start a test ring with "
                "`anel up --faults`, never one that holds data you need"
            )
        data = str(Path(own).parent)
    folder = DataFolder(data)
    if not folder.running().get("faults"):
        raise CommandFailed(
            f"the nodes in {folder.path} take no faults; stop the ring and start it with "
            f"`anel up --faults{folder.option}`, never one that holds data you need"
        )
    return BrokenRing(folder)
