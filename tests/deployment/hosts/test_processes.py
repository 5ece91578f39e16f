"""Hosts of several processes each, under the load of `anel chaos` and of a token-aware driver.

A whole machine is lost and replaced, another joins, one is given a third process, and one leaves.
`make hosts` runs it, as root.
"""

import asyncio
import json
import os
import signal
import subprocess
import tempfile
import time
from base64 import b64encode
from collections import Counter
from pathlib import Path

import pytest

from anel.chaos.load import Load as ChaosLoad
from anel.chaos.run import WORKLOADS
from anel.chaos.workloads.workload import SERVED_WITHIN_S, Site
from anel.registry import base_ports
from tests.deployment.hosts.chaos_logins import log_in_everywhere
from tests.deployment.hosts.clients import Access, Load
from tests.deployment.hosts.machines import PASSWORD, PASSWORDS, USER, Machine, anel
from tests.deployment.hosts.network import address_of, cut, name_of, network
from tests.process.kit.waiting import HANG_SECONDS, wait_until

HOSTS = 5
PACED_FOR_S = 20_000  # The longer a run, the slower its clients: ten nodes share these cores.
REPLICATION = "{'class': 'SimpleStrategy', 'replication_factor': 3}"  # Which ignores racks.


class Host(Machine):
    """A machine with all ports open."""

    def __init__(self, number, folder):
        super().__init__(number, folder)
        self.number = number
        self.processes = 2
        self.addresses = {
            door: (address_of(number), port) for door, port in base_ports().items()
        }

    def set_up(self, *seeds, more=""):
        settings = (
            f'{PASSWORDS}\nprocesses = {self.processes}\nmachine = "{self.name}"\n'
            f'encryption_keys = "../secrets.keys"\n{more}'
        )
        self.configure(seeds=seeds, more=settings, tls='clients = "optional"')

    def command(self, *words, typed=""):
        return anel(*words, "--data", "anel-node", folder=self.folder, typed=typed)

    def _is_ready(self):
        """Wait for as long as rows may take to move, which is longer than a start."""
        wait_until(super()._is_ready, within_ms=int(HANG_SECONDS * 1000), showing=self._health)
        return True

    def lose(self):
        """Kill everything that the test has started on this host, as a power cut would."""
        listed = ["ip", "netns", "pids", name_of(self.number)]
        if self._process is not None:
            self._process.send_signal(signal.SIGSTOP)  # Or it would restart them.
        for pid in subprocess.run(listed, capture_output=True, check=True).stdout.split():
            try:
                os.kill(int(pid), signal.SIGKILL)
            except ProcessLookupError:
                continue
        super().lose()


@pytest.fixture
def hosts():
    with network(HOSTS), tempfile.TemporaryDirectory(prefix="anel-hosts-") as name:
        folder = Path(name)
        anel("certs", "ca", folder=folder)
        (folder / "secrets.keys").write_bytes(b64encode(os.urandom(32)) + b"\n")
        made = [Host(number, folder) for number in range(HOSTS)]
        try:
            yield made
        finally:
            for host in made:
                host.lose()


def wait_until_followed(session, ring):
    """Wait until a driver knows each process, and sends every key to one of its replicas."""
    metadata = session.cluster.metadata
    expected = {host.addresses["cql"][0]: host.processes for host in ring}
    select = session.prepare("SELECT v FROM hosts.kept WHERE k = ?")

    def follows():
        known = metadata.all_hosts()
        if Counter(host.address for host in known) != expected or not all(
            h.is_up for h in known
        ):
            return False
        coordinators = set()
        for key in map(str, range(200)):
            replicas = metadata.get_replicas("hosts", key.encode())
            asked = session.execute(select, (key,)).response_future.coordinator_host
            if len({each.address for each in replicas}) != 3 or asked not in replicas:
                return False
            coordinators.add(asked)
        return coordinators == set(known) and _tokens_of(ring[0]) == {
            (token.value, owner.host_id.hex)
            for token, owner in metadata.token_map.token_to_host_owner.items()
        }

    wait_until(follows, showing=lambda: [(str(h), h.is_up) for h in metadata.all_hosts()])


def _tokens_of(host):
    ranges = json.loads(host.command("ring", "--json"))["ranges"]
    return {(int(each["token"]), each["node"]) for each in ranges}


def test_machines_are_lost_replaced_added_and_given_more_processes(hosts, monkeypatch):
    db0, db1, db2, db3, db4 = hosts
    ring = [db0, db1, db2]
    for host in ring:
        host.set_up(*ring[: host.number])
        host.start()
    db0.command(
        "role", "add", USER, "--superuser", "--password-file", "-", typed=PASSWORD + "\n"
    )
    log_in_everywhere(monkeypatch, **json.loads(db0.command("role", "add-key", USER, "--json")))
    doors = {door: [host.addresses[door] for host in ring] for door in base_ports()}
    workloads = [kind(Site(doors[kind.door], "chaos", 1, REPLICATION)) for kind in WORKLOADS]
    chaos = ChaosLoad(workloads, PACED_FOR_S)
    access = Access(authority=db0.folder.parent / "certs/ca.crt")

    def lose_db1():
        cut(db1.number)
        db1.lose()

    def replace_db1():
        db3.set_up(db0, db2, more='replaces = "db1"')
        db3.start()
        ring[1] = db3

    def add_db4():
        db4.set_up(db0, db2)
        db4.start()
        ring.append(db4)

    def raise_processes():
        db0.processes = 3
        db0.set_up(db2, db3)
        db0.restart()

    def let_db2_leave():
        db4.command("leave", "db2")
        assert db2._process.wait(HANG_SECONDS) == 0
        ring.remove(db2)

    async def play(session):
        await chaos.prepare()
        clients = asyncio.create_task(chaos.work())
        try:
            await chaos.until_served(SERVED_WITHIN_S, "at first")
            await asyncio.to_thread(wait_until_followed, session, ring)
            for step in (lose_db1, replace_db1, add_db4, raise_processes, let_db2_leave):
                began = time.monotonic()
                await asyncio.to_thread(step)
                took_s = time.monotonic() - began
                for door, addresses in doors.items():
                    addresses[:] = [ring[at % len(ring)].addresses[door] for at in range(4)]
                chaos.go_home()
                waited_s = await chaos.until_served(SERVED_WITHIN_S, f"after {step.__name__}")
                print(
                    f"{step.__name__}: {took_s:.0f} s; all clients served {waited_s:.0f} s later"
                )
                if step is not lose_db1:
                    await asyncio.to_thread(wait_until_followed, session, ring)
        finally:
            chaos.stop()
            await clients
        await asyncio.gather(*(workload.judge() for workload in workloads))
        for workload in workloads:
            await workload.close()

    with Load([db0], access) as load:
        asyncio.run(play(load._cluster.connect()))
    print({workload.name: workload.acknowledged for workload in workloads})
    assert [each.judgement for each in workloads if not each.judgement.is_good] == []
    load.judge(db4, access)
    print(db0.command("status"))
    status = json.loads(db0.command("status", "--json"))
    machines = {each["name"]: len(each["nodes"]) for each in status["machines"]}
    assert (machines, status["warnings"]) == ({"db0": 3, "db3": 2, "db4": 2}, [])
    db0.command("put", "greeting", "good day")  # The folder's owner enters at any process.
    assert all(db0.command("get", "greeting") == "good day\n" for _ in range(5))
