"""Nodes as a StatefulSet runs them: the image's variables, a certificate of names, changing addresses.

Every start gives a pod a new loopback address. Forwarders stand in for the cluster's services and
for its DNS, which keep their addresses.
"""

import asyncio
import itertools
import json
import re
import ssl
import subprocess
import sys
import threading
from contextlib import ExitStack, closing, suppress
from http.client import HTTPException, HTTPSConnection

from anel.runtime.identity import has_left
from anel.testing.free_ports import FreePorts
from tests.process.kit.init_machine import succeed
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS
from tests.process.kit.up_process import REAL, ROOT, WITH_US, environment
from tests.process.kit.waiting import HANG_SECONDS, wait_until

USER, PASSWORD = "admin", "uma senha comprida"
DOORS = ("internode", "http", "resp", "cql")
SERVICE = "127.0.1.1"
IMAGE = dict(re.findall(r"(ANEL_\w+)=(\S+)", (ROOT / "deploy/Containerfile").read_text()))
# A program outside the cluster has a route to the service alone.
OUTSIDE = f"""
import sys
def route(event, arguments):
    if event == "socket.connect" and arguments[1][0] != "{SERVICE}":
        raise OSError("No route to host")
sys.addaudithook(route)
"""
SETTINGS = """
passwords = "required"
encryption_keys = "secrets.keys"
[tls]
certificate = "certs/node.crt"
key = "certs/node.key"
ca = "certs/ca.crt"
clients = "required"
"""


class Forwarders:
    """Passes each connection to an address on to the host that a function chooses, if any."""

    def __init__(self):
        self._loop = asyncio.new_event_loop()
        self._servers = []
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()

    def add(self, host, port, choose):
        async def pipe(reader, writer):
            with suppress(OSError), closing(writer):
                while data := await reader.read(65_536):
                    writer.write(data)
                    await writer.drain()

        async def forward(reader, writer):
            with suppress(OSError, asyncio.CancelledError), closing(writer):
                if target := choose():
                    far_reader, far_writer = await asyncio.open_connection(target, port)
                    await asyncio.gather(pipe(reader, far_writer), pipe(far_reader, writer))

        self._servers.append(self._run(asyncio.start_server(forward, host, port)))

    def close(self):
        async def stop():
            for server in self._servers:
                server.close()
            tasks = asyncio.all_tasks() - {asyncio.current_task()}
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            await asyncio.sleep(0)

        self._run(stop())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _run(self, work):
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()


class Pod:
    """One pod, whose volume and `stable` address outlive its processes."""

    def __init__(self, cluster, number):
        self.name, self.stable, self.ip = f"anel-{number}", f"127.0.2.{number + 1}", ""
        self.volume = cluster.folder / self.name
        self.process = None
        self._cluster = cluster
        self._output = cluster.folder / f"{self.name}.out"

    @property
    def node_id(self):
        return json.loads((self.volume / "node.json").read_text())["node_id"]

    @property
    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def logs(self):
        """Return what `kubectl logs` would show."""
        return self._output.read_text()

    def start(self, *options, **variables):
        """Start `anel node` at a new address."""
        self.ip = self._cluster.new_address()
        settings = str(self._cluster.folder / "anel.toml")
        program = f"import socket; socket.gethostname = lambda: '{self.name}';{WITH_US}{REAL}"
        with self._output.open("w") as out:
            self.process = subprocess.Popen(
                [sys.executable, "-c", program, "node", "--config", settings, *options],
                env=self._variables() | variables,
                stdout=out,
                stderr=out,
            )

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def probe(self, path):
        """Return the status and the body of a health check, or None without an answer."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = (
            False,
            ssl.CERT_NONE,
        )  # As the kubelet does.
        link = HTTPSConnection(
            self.ip, self._cluster.ports["http"], timeout=30, context=context
        )
        with suppress(OSError, HTTPException), closing(link):
            link.request("GET", path)
            response = link.getresponse()
            return response.status, response.read().decode()
        return None

    def wait_for(self, path, status=200):
        wait_until(lambda: (self.probe(path) or [0])[0] == status, showing=self.logs)

    def run(self, *arguments):
        """Run a command as `kubectl exec` would."""
        return _run(REAL, arguments, self._variables(), self.volume)

    def _variables(self):
        cluster = self._cluster
        return {
            **environment(),
            **LONG_NODE_TIMEOUTS,
            **IMAGE,
            **{f"ANEL_LISTEN_{it.upper()}": f"{self.ip}:{cluster.ports[it]}" for it in DOORS},
            "ANEL_DATA": str(self.volume),
            "ANEL_SEEDS": ",".join(cluster.seeds),
            "ANEL_ADVERTISE_CQL": f"{self.stable}:{cluster.ports['cql']}",
            **cluster.variables,
        }


class Cluster(ExitStack):
    """Pods behind a service, which sends each connection to the next running pod."""

    def __init__(self, folder, count, **variables):
        super().__init__()
        self.folder, self.variables = folder, variables
        free = self.enter_context(closing(FreePorts()))
        self.ports = {door: free.take() for door in DOORS}
        self.pods = [Pod(self, number) for number in range(count)]
        self.seeds = [f"{pod.stable}:{self.ports['internode']}" for pod in self.pods[:3]]
        self.contact = f"{SERVICE}:{self.ports['http']}"
        self._addresses, self._turns = itertools.count(1), itertools.count()
        forwarders = self.enter_context(closing(Forwarders()))
        for port in self.ports.values():
            forwarders.add(SERVICE, port, self._next_pod)
            for pod in self.pods:
                forwarders.add(pod.stable, port, lambda pod=pod: pod.ip)
        for pod in self.pods:
            self.callback(pod.kill)

    def install(self, count):
        """Found a ring of the first pods, with a superuser."""
        certs = self.folder / "certs"
        succeed("certs", "ca", "--folder", certs)
        succeed("certs", "node", "node", "anel", "--folder", certs)
        (self.folder / "anel.toml").write_text(SETTINGS)
        (self.folder / "secrets.keys").write_text("A" * 43 + "=\n")
        (self.folder / "secrets.keys").chmod(0o600)
        password = self.folder / "password"
        password.write_text(PASSWORD)
        first, *others = self.pods[:count]
        first.start(ANEL_SEEDS="")
        wait_until(lambda: "serves" in first.logs(), showing=first.logs)
        output(first.run("role", "add", USER, "--superuser", "--password-file", password))
        for pod in others:
            pod.start()
        self.wait_until_well(count)

    def wait_until_well(self, count):
        """Wait until the ring has so many members and nothing to do; return its status."""

        def status():
            report = json.loads(self.outside("status", "--json").stdout or "{}")
            is_well = len(report.get("nodes", ())) == count and not report["next_step"]
            return is_well and all(node["state"] == "up" for node in report["nodes"]) and report

        for pod in self.pods[:count]:
            pod.wait_for("/readyz")
        return wait_until(status, showing=lambda: self.outside("status"))

    def outside(self, *arguments, user=USER):
        """Run a command on a machine that reaches only the service."""
        variables = environment() | {"ANEL_TLS_CA": str(self.folder / "certs/ca.crt")}
        variables |= {"ANEL_USER": user, "ANEL_PASSWORD_FILE": str(self.folder / "password")}
        arguments = (*arguments, "--contact", self.contact)
        return _run(OUTSIDE + REAL, arguments, variables, self.folder)

    def new_address(self):
        return f"127.0.3.{next(self._addresses)}"

    def _next_pod(self):
        running = [pod for pod in self.pods if pod.is_running and not has_left(pod.volume)]
        return running and running[next(self._turns) % len(running)].ip


def output(done):
    """Return what a command printed, which must have succeeded."""
    assert done.returncode == 0, f"{done.args[3:]}: {done.stdout}{done.stderr}"
    return done.stdout


def _run(program, arguments, variables, folder):
    return subprocess.run(
        [sys.executable, "-c", program, *map(str, arguments)],
        env=variables,
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
        timeout=HANG_SECONDS,
    )
