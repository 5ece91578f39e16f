"""Real processes: the founder's disk fails to mount, and turns up after it has been replaced."""

import json
import subprocess
import sys
from contextlib import ExitStack, suppress
from urllib.request import ProxyHandler, build_opener

from anel.runtime.identity import is_replaced, node_of
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS
from tests.process.kit.node_process import free_ports
from tests.process.kit.up_process import REAL, anel, environment
from tests.process.kit.waiting import HANG_SECONDS, wait_until

SETTINGS = """\
data = "db{number}"
place = "db{number}"
seeds = {seeds}
[listen]
internode = "127.0.0.1:{internode}"
http = "127.0.0.1:{http}"
resp = "127.0.0.1:0"
cql = "off"
"""
REPORT = "may hold writes that no other node has"


class Machines(ExitStack):
    """Three machines, each with a settings file that names all of them as seeds."""

    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        ports = self.enter_context(free_ports(6))
        self._http = ports[3:]
        seeds = [f"127.0.0.1:{port}" for port in ports[:3]]
        for number in range(3):
            own = {"number": number, "internode": ports[number], "http": self._http[number]}
            (folder / f"db{number}.toml").write_text(SETTINGS.format(seeds=seeds, **own))

    def start(self, number, *options, **variables):
        settings = self.folder / f"db{number}.toml"
        with (self.folder / f"db{number}.out").open("w") as out:
            process = subprocess.Popen(
                [sys.executable, "-c", REAL, "node", "--config", settings, *options],
                env=environment() | LONG_NODE_TIMEOUTS | variables,
                cwd=self.folder,
                stdout=out,
                stderr=out,
            )
        self.callback(kill, process)
        return process

    def said(self, number):
        return (self.folder / f"db{number}.out").read_text()

    def are_in_place(self):
        """Return whether the ring is stable, and consists of the nodes of the three folders."""
        with suppress(OSError):
            url = f"http://127.0.0.1:{self._http[1]}/status"
            with build_opener(ProxyHandler({})).open(url, timeout=30) as response:
                status = json.load(response)
            members = sorted((each["place"], each["id"]) for each in status["nodes"])
            ids = [node_of(self.folder / f"db{number}") or b"" for number in range(3)]
            wanted = [(f"db{number}", each.hex()) for number, each in enumerate(ids)]
            # In a new ring, the founder is at first the only voter of the ring's log.
            has_voters = "3 of 3 voters up" in status["log"]
            return members == wanted and has_voters and not status["change"]
        return False


def kill(process):
    process.kill()
    process.wait()


def test_the_founder_takes_its_place_with_an_empty_disk_and_the_old_disk_is_kept(tmp_path):
    data, old_disk = tmp_path / "db0", tmp_path / "old"
    with Machines(tmp_path) as machines:
        founder = machines.start(0, ANEL_SEEDS="")
        machines.start(1)
        machines.start(2)
        wait_until(machines.are_in_place, showing=lambda: machines.said(1))
        assert anel("put", "key", "value", "--data", str(tmp_path / "db1")).returncode == 0

        kill(founder)
        data.rename(old_disk)
        heir = machines.start(0)
        wait_until(machines.are_in_place, showing=lambda: machines.said(0))
        assert anel("get", "key", "--data", str(data)).stdout == "value\n"

        kill(heir)
        data.rename(tmp_path / "new")
        old_disk.rename(data)
        for _ in ("it asks the ring", "it reads its mark"):
            assert machines.start(0, "--reset-if-left").wait(HANG_SECONDS) == 0
            assert machines.start(0).wait(HANG_SECONDS) != 0
            assert REPORT in machines.said(0)
        waiting = machines.start(0, ANEL_AFTER_LEAVING="wait")
        wait_until(lambda: REPORT in machines.said(0))
        assert waiting.poll() is None
        assert is_replaced(data)
        assert (data / "store" / "live").is_dir()
