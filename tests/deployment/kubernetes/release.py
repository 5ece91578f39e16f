"""A ring in the cluster of cluster.sh, operated with helm and kubectl as its owner would."""

import json
import os
import shutil
import subprocess
import sys
import time
from base64 import b64decode
from contextlib import contextmanager
from pathlib import Path

import psutil

from tests.clients.kit.every_port import Access
from tests.process.kit.waiting import HANG_SECONDS
from tools.source import ROOT

CHART = ROOT / "deploy/helm/anel"
NEW, OLD = "localhost/anel:new", "localhost/anel:0.14"
ANEL = Path(sys.executable).with_name("anel")
POLL_S = 2  # Each look starts a program.


def run(*command, typed=None, check=True):
    words = list(map(str, command))
    done = subprocess.run(
        words, input=typed, capture_output=True, text=True, timeout=HANG_SECONDS
    )
    assert not (check and done.returncode), f"{words}: {done.stdout}{done.stderr}"
    return done


def eventually(condition, showing):
    """Return the first true value of a condition, or fail with what `showing` returns."""
    until = time.monotonic() + HANG_SECONDS / 2
    while not (answer := condition()):
        assert time.monotonic() < until, showing()
        time.sleep(POLL_S)
    return answer


class Ring:
    """The pods of the StatefulSet `name`."""

    def __init__(self, namespace, name):
        self.namespace, self.name = namespace, name
        self.host = f"{name}.{namespace}.svc"
        # Only cluster.sh sets this variable, so these tests never reach another cluster.
        self.folder = Path(os.environ["ANEL_TEST_CLUSTER"], "state/rings", namespace, name)
        self.folder.mkdir(parents=True, exist_ok=True)

    def kubectl(self, *words, **options):
        return run("kubectl", "--namespace", self.namespace, *words, **options)

    def get(self, *words):
        return json.loads(self.kubectl("get", *words, "--output", "json").stdout)

    def secret(self, name, key):
        return b64decode(self.get("secret", name)["data"][key]).decode()

    def pod(self, number):
        return f"{self.name}-{number}"

    def pods(self):
        """Return the pods by number."""
        return {
            int(pod["metadata"]["name"].rpartition("-")[2]): pod
            for pod in self.get("pods")["items"]
            if pod["metadata"].get("ownerReferences", [{}])[0].get("name") == self.name
        }

    def uids(self):
        return {number: pod["metadata"]["uid"] for number, pod in self.pods().items()}

    def ready(self):
        """Return the numbers of the pods that are ready."""
        return {
            number
            for number, pod in self.pods().items()
            if "deletionTimestamp" not in pod["metadata"]
            and any(each["ready"] for each in pod["status"].get("containerStatuses", ()))
        }

    def log(self, number, container="anel"):
        return self.kubectl("logs", self.pod(number), "-c", container, check=False).stdout

    def anel(self, *words, number=0, **options):
        return self.kubectl("exec", "-i", self.pod(number), "--", "anel", *words, **options)

    def status(self):
        return json.loads(self.anel("status", "--json", check=False).stdout or "{}")

    def node_ids(self):
        return {node["id"] for node in self.status()["nodes"]}

    def backups(self, *target, number=0):
        listed = self.anel("backup", "list", *target, "--json", number=number, check=False)
        return json.loads(listed.stdout)["backups"] if listed.returncode == 0 else []

    def describe(self):
        told = self.anel("status", check=False)
        return self.kubectl("get", "pods", "-o", "wide").stdout + told.stdout + told.stderr

    def wait_until_well(self, size=3):
        """Wait until the ring has one node for each pod, all are up, and nothing is to be done."""

        def is_well():
            told = self.anel("status", check=False)
            words = (f"{size} of {size} node", "nothing to do")
            return told.returncode == 0 and all(each in told.stdout for each in words)

        numbers = set(range(size))
        eventually(lambda: self.ready() == numbers == set(self.pods()), self.describe)
        eventually(is_well, self.describe)

    def process(self, number):
        """Return the process of a pod's node. Only the cluster's own can be seen from here."""
        both = [
            each
            for each in psutil.process_iter(["environ", "cmdline"])
            if (each.info["environ"] or {}).get("POD_NAME") == self.pod(number)
            and "node" in each.info["cmdline"]
        ]
        # The first process of a container only forwards signals.
        (node,) = (each for each in both if not set(each.children()) & set(both))
        return node

    def delete_pods(self, *numbers):
        """Wait for the pods' end by their ids: kubectl may wait for their successors' end too."""
        doomed = {uid for number, uid in self.uids().items() if number in numbers}
        self.kubectl("delete", "pod", *map(self.pod, numbers), "--wait=false")
        eventually(lambda: doomed.isdisjoint(self.uids().values()), self.describe)

    def stop(self):
        """Stop the whole ring, and wait until its pods are gone."""
        self.kubectl("scale", "statefulset", self.name, "--replicas=0")
        eventually(lambda: not self.pods(), self.describe)

    def lose_volume(self, number):
        """Delete a pod with its claim; the StatefulSet creates both anew."""
        self.kubectl("delete", "pvc", f"data-{self.pod(number)}", "--wait=false")
        self.delete_pods(number)

    @contextmanager
    def cordoned(self):
        """Keep new pods from starting."""
        run("kubectl", "cordon", "machine")
        try:
            yield
        finally:
            run("kubectl", "uncordon", "machine")

    def access_with(self, authority, password):
        """Return what clients need. The access key is made once, and is kept between runs."""
        (self.folder / "ca.crt").write_text(authority)
        (self.folder / "password").write_text(password)
        key = self.folder / "key.json"
        if not key.exists():
            add = ("role", "add-key", "admin", "--json", "--data", "/var/lib/anel/node")
            key.write_text(self.anel(*add).stdout)
        pair = list(json.loads(key.read_text()).values())
        return Access([self.host], str(self.folder / "ca.crt"), "admin", password, pair)


class Release(Ring):
    """A ring that the chart deploys."""

    def __init__(self, namespace, release, name):
        super().__init__(namespace, name)
        self.release = release
        self.chart = CHART

    def helm(self, verb, *words, **options):
        return run("helm", verb, self.release, *words, "--namespace", self.namespace, **options)

    def exists(self):
        return self.helm("status", check=False).returncode == 0

    def install(self, check=True, **values):
        # Two cores are to have room for several rings.
        values = {"image": NEW, "resources": {"requests": {"cpu": "50m"}}} | values
        return self._deploy("install", "--create-namespace", values, check)

    def upgrade(self, check=True, timeout="9m", **values):
        return self._deploy("upgrade", "--reset-then-reuse-values", values, check, timeout)

    def _deploy(self, verb, option, values, check, timeout="9m"):
        options = (option, "--timeout", timeout, "--values", "-")
        return self.helm(verb, self.chart, *options, typed=json.dumps(values), check=check)

    def secrets(self):
        """Return the data of the secrets that the chart has generated."""
        names = ("passwords", "keys", "authority", "tls")
        return [self.get("secret", f"{self.name}-{each}")["data"] for each in names]

    def access(self):
        authority = self.secret(f"{self.name}-tls", "ca.crt")
        return self.access_with(authority, self.secret(f"{self.name}-passwords", "admin"))

    def remove(self):
        """Delete the release with all that outlives it, as the manual says."""
        self.helm("uninstall", "--ignore-not-found")
        self.kubectl("delete", "pvc,secret", "-l", f"app.kubernetes.io/instance={self.release}")
        self.kubectl("delete", "configmap", f"{self.name}-founded", "--ignore-not-found")
        shutil.rmtree(self.folder)
