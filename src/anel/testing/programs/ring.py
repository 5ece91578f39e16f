"""The ring that services use: `anel up` runs as a program, and its nodes can get faults."""

import json
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from anel.errors import NotReady
from anel.registry import DOORS
from anel.runtime.net.fault_socket import tell_faults
from anel.runtime.net.faults import NO_FAULTS, Faults
from anel.system import sockets
from anel.testing.free_ports import free_offset
from anel.testing.programs.program import Program, is_answering

COMMAND = "from anel.cli.main import main; main()"
ORDER_S = 60.0
VARIABLES = {
    "resp": "RING_REDIS",
    "cql": "RING_CQL",
    "http": "RING_HTTP",
    "kafka": "RING_KAFKA",
}


class Ring:
    """A ring that runs under `anel up`.

    Attributes:
        program: The `anel up` process.
        variables: The environment variables with the ring's addresses, each of the form
            127.0.0.1:9042,127.0.0.1:9043.
    """

    def __init__(
        self, nodes: int, data: Path, program: Callable[[Sequence[str]], Program]
    ) -> None:
        offset = free_offset(nodes)
        options = ["--faults", "--json", "--nodes", str(nodes), "--port-offset", str(offset)]
        command = [sys.executable, "-c", COMMAND, "up", "--data", str(data), *options]
        self.program = program(command)
        ports = {
            name: [door.port + offset + k for k in range(nodes)] for name, door in DOORS.items()
        }
        self.nodes = [
            RingNode(self.program, data, number, ports["http"][number])
            for number in range(nodes)
        ]
        self.variables: Mapping[str, str] = {
            variable: ",".join(f"127.0.0.1:{port}" for port in ports[door])
            for door, variable in VARIABLES.items()
        }


class RingNode:
    """A `Place` for one node, such as `ring.0`, which `anel up` kills, pauses and starts."""

    service = "ring"

    def __init__(self, up: Program, data: Path, number: int, http_port: int) -> None:
        self.name = f"ring.{number}"
        self._up = up
        self._data = data
        self._folder = data / f"node{number}"
        self._number = number
        self._http_port = http_port

    def start(self) -> None:
        self._order("start")

    def kill(self) -> None:
        self._order("kill")

    def pause(self) -> None:
        self._order("pause")

    def slow(self, ms: int) -> None:
        """Delay the node's messages to the other nodes."""
        tell_faults(self._folder, Faults(delay_ms=ms))

    def cut(self) -> None:
        """Cut the node off from the others; clients still reach it."""
        others = [
            node["node_id"] for node in self._ring()["nodes"] if node["node"] != self._number
        ]
        tell_faults(self._folder, Faults(cut=tuple(others)))

    def heal(self) -> None:
        """End the node's faults, and start it if it is not running."""
        self._order("resume")
        self._order("start")
        tell_faults(self._folder, NO_FAULTS)

    def is_ready(self) -> bool:
        return is_answering(self._http_port, "/healthz")

    def ended(self) -> str | None:
        """Return how the ring's `anel up` ended, or None if it is running."""
        return self._up.ended()

    def last_lines(self, count: int) -> list[str]:
        """Return the end of the node's log, or of the output of `anel up` if it has none."""
        log = self._folder / "anel.log"
        if not log.is_file():
            return self._up.last_lines(count)
        return log.read_text(errors="replace").splitlines()[-count:]

    def _order(self, what: str) -> None:
        """Send an order to `anel up`.

        It is not an error if the node is already in that state.
        """
        order = json.dumps({"do": what, "node": self._number}).encode()
        path = Path(self._ring()["up"]["control"])
        if not sockets.ask(path, order, ORDER_S):
            raise NotReady(f"{self.name}: `anel up` has ended")

    def _ring(self) -> dict[str, Any]:
        found: dict[str, Any] = json.loads((self._data / "ring.json").read_text())
        return found
