"""A ring of `anel init` with default timeouts, whose links can be cut and whose disks can hang."""

import json
import re
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.error import HTTPError

from anel.runtime.net.fault_socket import tell_faults
from anel.runtime.net.faults import Faults
from tests.clients.kit.every_port import Access
from tests.process.kit.init_machine import PASSWORD, USER, InitMachine, succeed
from tests.process.kit.live_ring import AS_USERS_HAVE_THEM, own_offset
from tests.process.kit.shims import compile_shim
from tests.process.kit.waiting import wait_until


class HalfSickRing:
    """Its nodes are named by their hosts."""

    def __init__(self, machines, access):
        self._machines, self.access, self.hosts = machines, access, access.hosts
        self._ids = {host: self._id_of(host) for host in self.hosts}
        self._deaf_to = dict.fromkeys(self.hosts, ())

    def _id_of(self, host):
        with self.access.redis(host) as client:
            return client.execute_command("CLUSTER", "MYID")[:32].decode()

    def cut(self, *links, one_way=False):
        """Replace the cut links. One way, only the connections that the first host dials are cut."""
        links = [*links, *(() if one_way else (link[::-1] for link in links))]
        for host in self.hosts:
            sources = tuple(self._ids[source] for source, target in links if target == host)
            if sources != self._deaf_to[host]:
                self._deaf_to[host] = sources
                tell_faults(self._machines[host].disk, Faults(cut_links=sources))

    def hang_disk(self, host):
        _hang_flag(self._machines[host].disk).touch()

    def mend(self):
        self.cut()
        for machine in self._machines.values():
            _hang_flag(machine.disk).unlink(missing_ok=True)

    def metric(self, host, name):
        text = self.access.http(host, "/metrics").decode()
        return float(re.search(rf"^{name} (\S+)$", text, re.MULTILINE)[1])

    def is_whole(self):
        try:
            return all(
                self.access.http(host, "/readyz?quorum")
                and not self.metric(host, "anel_links_relayed")
                for host in self.hosts
            )
        except HTTPError as not_ready:
            not_ready.close()
            return False

    def by_role(self):
        """List the leader of Redis's Raft group, its two followers, and then the other nodes."""
        return wait_until(lambda: next(filter(None, map(self._by_role_at, self.hosts)), None))

    def _by_role_at(self, host):
        replicas = json.loads(self.access.http(host, "/why?key=any"))["replicas"]
        leads = {each["node"]: each["is_leader"] for each in replicas}
        ranks = {each: leads.get(self._ids[each], -1) for each in self.hosts}
        return any(leads.values()) and sorted(self.hosts, key=ranks.get, reverse=True)

    def tracebacks(self):
        logs = (each.disk / "anel.log" for each in self._machines.values())
        return [log for log in logs if "Traceback" in log.read_text()]


def _hang_flag(disk):
    return disk.with_name(f"{disk.name}.hung")


@contextmanager
def half_sick_ring(disks, count):
    hosts = [f"127.0.51.{number + 1}" for number in range(count)]
    folder, offset, shim = disks / "files", int(own_offset(1)), disks / "hung_disk.so"
    compile_shim(Path(__file__).with_name("hung_disk.c"), shim)
    succeed("init", "--folder", folder, "--port-offset", offset, *hosts)

    def machine(host):
        flag = _hang_flag(disks / host)
        variables = {
            "ANEL_FAULTS": "true",
            "LD_PRELOAD": str(shim),
            "HUNG_DISK_FILE": str(flag),
        }
        return InitMachine(folder / host, disks / host, (), variables, AS_USERS_HAVE_THEM)

    machines = {host: machine(host) for host in hosts}
    first, *others = machines.values()
    with ExitStack() as stack:
        for each in machines.values():
            stack.callback(each.kill)
        first.found()
        key = first.add_admin()
        for each in others:
            each.start()
        authority = str(folder / "certs/ca.crt")
        ring = HalfSickRing(machines, Access(hosts, authority, USER, PASSWORD, key, offset))
        wait_until(ring.is_whole)
        yield ring
