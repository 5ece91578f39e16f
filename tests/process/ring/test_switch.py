"""A ring of the first release is upgraded with downtime, and switches to Raft groups by itself.

Clients go on meanwhile. One node is killed before the upgrade, and one as soon as the ring serves.
"""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from tests.acceptance.old_release import RELEASE_0_1, sources
from tests.deployment.hosts.machines import SOURCES, Machine
from tests.process.kit.counting import Counting, client_of
from tests.process.kit.node_process import free_ports
from tests.process.kit.waiting import wait_until

NODES = 3
LONG_TIMEOUTS = "limits.read_timeout_ms = 20000\nlimits.write_timeout_ms = 20000"
DOORS = ("resp", "http", "cql", "internode")


def status(machine: Machine) -> dict[str, Any]:
    try:
        with urlopen("http://{}:{}/status".format(*machine.addresses["http"])) as answer:
            found: dict[str, Any] = json.load(answer)
    except HTTPError as error:  # It holds the answer open, of which Python 3.14 warns.
        error.close()
        raise
    return found


def are_in_sync(machines: list[Machine]) -> bool:
    reports = [each for machine in machines for each in status(machine)["nodes"]]
    return all(report["state"] == "up" for report in reports) and all(
        report["in_sync"] and not report["hints"] for report in reports if report["is_self"]
    )


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[list[Machine]]:
    """Start a ring of the first release."""
    old = sources(tmp_path, RELEASE_0_1)
    with free_ports(NODES * len(DOORS)) as ports, ExitStack() as stack:
        ring: list[Machine] = []
        for number in range(NODES):
            machine = Machine(number, tmp_path, is_host=False, sources=old)
            machine.addresses = {door: ("127.0.0.1", ports.pop()) for door in DOORS}
            machine.configure(seeds=tuple(ring), more=LONG_TIMEOUTS)
            machine.start()
            stack.callback(machine.lose)
            ring.append(machine)
        yield ring


def test_a_ring_of_the_first_release_is_upgraded_and_switches_to_groups(
    machines: list[Machine],
) -> None:
    doors = [machine.addresses["resp"] for machine in machines]
    with Counting(doors) as counting:
        counting.go_on()
        machines[1].lose()
        for machine in machines:
            machine.stop()
        for machine in machines:
            machine.sources = SOURCES
            machine.launch()
        for machine in machines:
            machine.wait_until_ready()
        machines[2].lose()
        counting.go_on()
        machines[2].start()
        wait_until(partial(are_in_sync, machines))
        counting.go_on()
    client = client_of(doors[1])
    assert client.lpush("list", "one", "two") == 2
    assert client.eval("return redis.call('RPOP', KEYS[1])", 1, "list") == b"one"
    counting.judge()
