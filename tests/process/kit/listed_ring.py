"""Machines whose settings list each other in `initial_ring`, and what tests ask of them."""

import json
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from anel.data.token import leaf_end
from anel.limits import LEAVES
from tests.acceptance.clients import NO_LOGIN, Clients
from tests.deployment.hosts.machines import Machine
from tests.process.kit.node_process import free_ports

NODES = 3
DOORS = ("resp", "http", "cql", "aws", "kafka", "internode")
LONG_TIMEOUTS = "limits.read_timeout_ms = 20000\nlimits.write_timeout_ms = 20000\n"


@contextmanager
def three_machines(folder: Path) -> Iterator[list[Machine]]:
    """Yield machines that have ports of their own, and no settings yet."""
    with free_ports(NODES * len(DOORS)) as ports, ExitStack() as stack:
        ring = [Machine(number, folder, is_host=False) for number in range(NODES)]
        for machine in ring:
            machine.addresses = {door: ("127.0.0.1", ports.pop()) for door in DOORS}
            stack.callback(machine.lose)
        yield ring


def list_members(machines: Sequence[Machine], sites: int = 1) -> None:
    """Write settings with an `initial_ring`; all others but the timeouts keep their defaults."""
    identities = [
        f'node_id = "{f"{number + 1:02}" * 16}"\ndatacenter = "datacenter{number % sites + 1}"\n'
        for number in range(NODES)
    ]
    members = "".join(
        '[[initial_ring]]\n{}address = "{}:{}"\ntokens = [{}]\n'.format(
            identities[number], *each.addresses["internode"], leaf_end(number * LEAVES // NODES)
        )
        for number, each in enumerate(machines)
    )
    for machine, identity in zip(machines, identities, strict=True):
        machine.configure(more=LONG_TIMEOUTS + identity + members)


def start(machines: Sequence[Machine], release: Path) -> None:
    for machine in machines:
        machine.sources = release
        machine.launch()
    for machine in machines:
        machine.wait_until_ready()


def stop(machines: Sequence[Machine]) -> None:
    for machine in machines:
        machine.stop()


def clients_of(machine: Machine) -> Clients:
    ports = {door: port for door, (_, port) in machine.addresses.items()}
    return Clients(ports, NO_LOGIN, None, needs_login=False)


def status(machine: Machine) -> dict[str, Any]:
    with clients_of(machine) as clients:
        return json.loads(clients.http("GET", "/status").body)


def is_at_rest(machine: Machine) -> bool:
    report = status(machine)
    nodes = [(node["state"], node["in_sync"]) for node in report["nodes"]]
    return nodes == [("up", True)] * NODES and not report["change"]
