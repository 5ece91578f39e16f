"""Three hosts with TLS and passwords under load: a cut cable, a lost host, two upgrades.

`make hosts` runs it, as root.
"""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.acceptance.old_release import RELEASE_0_1, RELEASE_0_14, sources
from tests.deployment.hosts.clients import Access, Load
from tests.deployment.hosts.machines import PASSWORD, PASSWORDS, USER, Machine, anel
from tests.deployment.hosts.network import cut, mend, network

HOSTS = 3
ROOT = Path(__file__).parents[3]


@pytest.fixture(autouse=True)
def _network() -> Iterator[None]:
    with network(HOSTS + 1):
        yield


@pytest.fixture
def folder() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="anel-hosts-") as name:
        anel("certs", "ca", folder=Path(name))
        yield Path(name)


@contextmanager
def running(machines: list[Machine]) -> Iterator[list[Machine]]:
    """Stop what still runs at the end."""
    try:
        yield machines
    finally:
        for machine in machines:
            machine.lose()


def add_superuser(machine: Machine) -> None:
    """Make the first role, as whoever can read the node's folder may."""
    order = ("role", "add", USER, "--superuser", "--password-file", "-", "--data", "anel-node")
    anel(*order, folder=machine.folder, typed=PASSWORD + "\n")


def begin(machines: list[Machine]) -> None:
    """Start a ring on hosts of their own."""
    for number, machine in enumerate(machines):
        machine.configure(
            seeds=tuple(machines[:number]), more=PASSWORDS, tls='clients = "required"'
        )
        machine.start()
        if number == 0:
            add_superuser(machine)


def upgrade(machines: list[Machine]) -> None:
    """Stop all nodes, and then start all with this release."""
    for machine in machines:
        machine.stop()
    for machine in machines:
        machine.sources = ROOT / "src"
        machine.launch()
    for machine in machines:
        machine.wait_until_ready()


def test_a_cut_cable_and_a_lost_host_lose_nothing(folder: Path) -> None:
    access = Access(authority=folder / "certs/ca.crt")
    with running([Machine(number, folder) for number in range(HOSTS)]) as machines:
        begin(machines)
        with Load(machines, access) as load:
            load.go_on()
            cut(2)
            load.go_on(1000)
            mend(2)
            load.go_on(1000)
            machines[1].lose()
            machines.append(new := Machine(HOSTS, folder))
            new.configure(
                seeds=(machines[0], machines[2]),
                more=f'{PASSWORDS}\nreplaces = "{machines[1].node_id}"',
                tls='clients = "required"',
            )
            new.start()
            load.go_on()
        for machine in (machines[0], machines[2], new):
            load.judge(machine, access)


def test_hosts_are_upgraded_with_one_stop_and_then_restarted_one_after_the_other(
    folder: Path,
) -> None:
    access = Access(authority=folder / "certs/ca.crt")
    former = sources(folder, RELEASE_0_14)
    with running([Machine(n, folder, sources=former) for n in range(HOSTS)]) as machines:
        begin(machines)
        with Load(machines, access, "before") as before:
            before.go_on()
        upgrade(machines)
        with Load(machines, access, "after") as after:
            for machine in machines:
                after.go_on()
                machine.restart()
            after.go_on()
        for machine in machines:
            before.judge(machine, access)
            after.judge(machine, access)


def test_a_loopback_ring_of_the_first_release_gets_passwords_and_tls(folder: Path) -> None:
    authority = folder / "certs/ca.crt"
    first = sources(folder, RELEASE_0_1)
    machines = [Machine(n, folder, is_host=False, sources=first) for n in range(HOSTS)]

    def restart_all(*, more: str = "", tls: str = "") -> None:
        for machine in machines:
            others = tuple(other for other in machines if other is not machine)
            machine.configure(seeds=others, more=more, tls=tls)
            machine.restart()

    with running(machines):
        for number, machine in enumerate(machines):
            machine.configure(seeds=tuple(machines[:number]))
            machine.start()
        plain, known, safe = Access(False), Access(True), Access(True, authority)
        upgrade(machines)
        loads = [Load(machines, plain, "plain")]
        with loads[0] as load:
            load.go_on()
            restart_all(more='passwords = "optional"')
            add_superuser(machines[0])
            load.go_on()
        loads.append(Load(machines, known, "known"))
        with loads[1] as load:
            load.go_on()
            restart_all(more=PASSWORDS, tls='internode = "optional"')
            load.go_on()
        loads.append(Load(machines, safe, "safe"))
        with loads[2] as load:
            load.go_on()
            restart_all(more=PASSWORDS, tls='internode = "required"\nclients = "required"')
            load.go_on()
        for load in loads:
            load.judge(machines[1], safe)
