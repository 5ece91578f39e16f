"""Clients go on while their node is killed, paused and cut off, and lose no acknowledged job.

The ring is that of `anel init`, with TLS and passwords, and the clients have the role and the
settings of docs/howto/survive-a-node.md. `make failover` tries all clients; CI tries redis-py
and boto3.
"""

import os
import shutil
import signal
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.error import HTTPError

import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from redis import RedisError, ResponseError

from anel.runtime.net.fault_socket import tell_faults
from anel.runtime.net.faults import Faults
from tests.clients.failover.programs import GROUPS, HERE, running
from tests.clients.kit.every_port import Access
from tests.process.kit.evidence import IS_LONG, tell
from tests.process.kit.init_machine import APPLICATION, PASSWORD, USER, InitMachine, succeed
from tests.process.kit.live_ring import own_offset
from tests.process.kit.waiting import TIMEOUT_MS, wait_until

pytestmark = pytest.mark.haproxy

HOSTS = ["127.0.50.1", "127.0.50.2", "127.0.50.3"]
PROXY_HOST = "127.0.50.9"
VARIABLES = {
    "ANEL_FAULTS": "true",
    "ANEL_RESP_LEASE_POPS": "true",
    # Below the clients' timeouts, so that a cut-off node answers with errors.
    "ANEL_LIMITS_READ_TIMEOUT_MS": "4000",
    "ANEL_LIMITS_WRITE_TIMEOUT_MS": "4000",
}
JOBS = 5  # That each client must send and do during each fault.


class Ring(NamedTuple):
    folder: Path
    machines: dict[str, InitMachine]
    access: Access
    application_key: list[str]

    def cluster(self, host, *words):
        """Ask CLUSTER, since SENTINEL would mark the clients' host as one that uses Sentinel."""
        with self.access.redis(host) as client:
            return client.execute_command("CLUSTER", *words)

    def is_whole(self):
        try:
            for host in HOSTS:
                self.access.http(host, "/readyz?quorum")
            views = [self.cluster(host, "NODES") for host in HOSTS]
        except HTTPError as not_ready:
            not_ready.close()
            return False
        except OSError, RedisError:
            return False
        return all(each.count(b" connected") == len(HOSTS) for each in views)

    def primary(self):
        return self.cluster(HOSTS[0], "SLOTS")[0][2][0].decode()

    def leader_of_new_topic(self, topic):
        admin = AdminClient(self.access.kafka(HOSTS[0]))
        admin.create_topics([NewTopic(topic, 1)])[topic].result()
        found = admin.list_topics(topic, TIMEOUT_MS / 1000)
        return found.brokers[found.topics[topic].partitions[0].leader].host


class Application(NamedTuple):
    """A client's programs note their jobs in the files of their folder."""

    folder: Path

    def noted(self, name):
        file = self.folder / name
        return set(map(int, file.read_text().split())) if file.exists() else set()

    def has_done_jobs_after(self, last):
        return (
            sum(each > last for each in self.noted("acknowledged") & self.noted("done")) > JOBS
        )

    def has_done_all(self):
        return self.noted("stopped") and self.noted("acknowledged") <= self.noted("done")

    def wait_for(self, condition):
        def report():
            owed = sorted(self.noted("acknowledged") - self.noted("done"))
            return (
                f"{self.folder.name} owes {owed}: {(self.folder / 'log').read_text()[-3000:]}"
            )

        wait_until(condition, within_ms=TIMEOUT_MS, showing=report)


@pytest.fixture(scope="module", params=list(GROUPS) if IS_LONG else ["python"])
def group(request):
    return request.param


@pytest.fixture(scope="module")
def ring(group, tmp_path_factory):
    disks, offset = tmp_path_factory.mktemp("ring"), int(own_offset(1))
    folder = disks / "files"
    succeed("init", "--folder", folder, "--port-offset", offset, *HOSTS)
    variables = VARIABLES | {"ANEL_RESP_CLUSTER_DOWN": str(group == "cluster").lower()}
    machines = {
        host: InitMachine(folder / host, disks / host, variables=variables) for host in HOSTS
    }
    first, *others = machines.values()
    with ExitStack() as stack:
        for machine in machines.values():
            stack.callback(machine.kill)
        first.found()
        key = first.add_admin()
        for machine in others:
            machine.start()
        access = Access(HOSTS, str(folder / "certs/ca.crt"), USER, PASSWORD, key, offset)
        yield Ring(folder, machines, access, first.add_application())


@pytest.fixture(scope="module")
def commands(group, tmp_path_factory):
    return GROUPS[group](tmp_path_factory.mktemp("programs"))


@contextmanager
def killed(ring, host):
    ring.machines[host].kill()
    try:
        yield
    finally:
        ring.machines[host].start()


@contextmanager
def paused(ring, host):
    ring.machines[host].signal(signal.SIGSTOP)
    try:
        yield
    finally:
        ring.machines[host].signal(signal.SIGCONT)


@contextmanager
def cut_off(ring, host):
    peers = [ring.cluster(each, "MYID")[:32].decode() for each in HOSTS if each != host]
    tell_faults(ring.machines[host].disk, Faults(cut=tuple(peers)))
    try:
        yield
    finally:
        tell_faults(ring.machines[host].disk, Faults())


def wait_for_new_jobs(applications):
    lasts = [max(each.noted("acknowledged"), default=0) for each in applications]
    for each, last in zip(applications, lasts, strict=True):
        each.wait_for(partial(each.has_done_jobs_after, last))


@pytest.mark.parametrize("fault", [cut_off, paused, killed] if IS_LONG else [cut_off, killed])
def test_clients_outlive_their_node_and_lose_no_job(group, commands, ring, tmp_path, fault):
    access = ring.access
    variables = os.environ | {
        "PYTHONPATH": str(HERE),
        "PORT": str(access.port("resp")),
        "CQL_PORT": str(access.port("cql")),
        "KAFKA_PORT": str(access.port("kafka")),
        "QUEUE": fault.__name__,
        "LOGIN": APPLICATION,
        "PASSWORD": PASSWORD,
        "AUTHORITY": access.authority,
        "ANEL_PROXY_HOST": PROXY_HOST,
        "PROXY": f"http://{PROXY_HOST}:{access.port('aws')}",
        "AWS_ACCESS_KEY_ID": ring.application_key[0],
        "AWS_SECRET_ACCESS_KEY": ring.application_key[1],
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    wait_until(ring.is_whole)
    # The primary is also the first sentinel, so that clients must find another of those too.
    victim = ring.leader_of_new_topic(fault.__name__) if group == "drivers" else ring.primary()
    variables["HOSTS"] = " ".join(sorted(HOSTS, key=lambda host: host != victim))
    # boto3 starts at the victim as well: a server that is only a backup gets no other clients.
    config = (ring.folder / "haproxy.cfg").read_text().splitlines()
    config = [
        f"{line} backup" if line.startswith("    server") and victim not in line else line
        for line in config
    ]
    (tmp_path / "haproxy.cfg").write_text("\n".join([*config, ""]))
    shutil.copy(access.authority, tmp_path)
    applications = [Application(tmp_path / name) for name in commands]
    with ExitStack() as stack:
        stack.enter_context(
            running(["haproxy", "-db", "-f", "haproxy.cfg"], tmp_path, variables)
        )
        for each in applications:
            each.folder.mkdir()
            for command in commands[each.folder.name]:
                stack.enter_context(running(command, each.folder, variables))
        wait_for_new_jobs(applications)
        with fault(ring, victim):
            wait_for_new_jobs(applications)
        for each in applications:
            (each.folder / "stop").touch()
        for each in applications:
            each.wait_for(each.has_done_all)
            tell(
                f"{fault.__name__}, {each.folder.name}: {len(each.noted('acknowledged'))} jobs, none lost"
            )


def test_the_application_may_check_the_role_of_its_primary(ring):
    with ring.access._replace(user=APPLICATION).redis(HOSTS[0]) as client:
        assert client.role()[0] in (b"master", b"slave")


def test_no_script_publishes_an_event_of_sentinel(ring):
    with ring.access.redis(HOSTS[0]) as client, pytest.raises(ResponseError, match="reserved"):
        client.eval("return redis.call('publish', '+switch-master', 'x')", 0)
