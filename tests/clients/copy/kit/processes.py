"""Runs a ring of three and `anel copy` as processes, to kill and to measure the copy."""

import base64
import os
import subprocess
import sys
import time
from contextlib import contextmanager, suppress
from tempfile import TemporaryFile
from typing import NamedTuple

import psutil

from anel.cli.admin import certs
from tests.clients.copy.kit.peers import SECRET
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, started
from tests.process.kit.up_process import anel
from tests.process.kit.waiting import HANG_SECONDS

SUPERUSER = "root"


@contextmanager
def ring(folder, *, is_secured=False, nodes=3):
    """Yield a ring. A secured one has `SUPERUSER` with `SECRET`, and TLS by `authority(up)`."""
    variables = dict(LONG_NODE_TIMEOUTS)
    if is_secured:
        (folder / "keys").write_bytes(base64.b64encode(os.urandom(32)))
        (folder / "password").write_text(SECRET)
        certs.make_authority(folder / "certs")
        certs.make_certificate(folder / "certs", "node", ["127.0.0.1"], is_node=True)
        variables |= {
            "ANEL_PASSWORDS": "required",
            "ANEL_ENCRYPTION_KEYS": str(folder / "keys"),
            "ANEL_TLS_CERTIFICATE": str(folder / "certs/node.crt"),
            "ANEL_TLS_KEY": str(folder / "certs/node.key"),
            "ANEL_TLS_CA": str(folder / "certs/ca.crt"),
        }
    with started(folder / "data", nodes, variables=variables) as up:
        if is_secured:
            add_role(up, SUPERUSER, "--superuser")
        yield up


def authority(up):
    return str(up.data.parent / "certs/ca.crt")


def add_role(up, name, *words):
    role(up, "add", name, *words, "--password-file", str(up.data.parent / "password"))


def role(up, *words):
    done = anel("role", *words, "--data", str(up.data))
    assert done.returncode == 0, done.stderr
    return done.stdout


class Run(NamedTuple):
    status: int
    output: str
    peak_bytes: int
    cpu_s: float
    took_s: float


def run_copy(*words, kill_when=lambda: False, **variables):
    """Run `anel copy` until it ends, or until the condition holds."""
    peak_bytes, cpu_s, began = 0, 0.0, time.monotonic()
    command = [os.path.join(os.path.dirname(sys.executable), "anel"), "copy", *words]
    with TemporaryFile("w+", encoding="utf-8") as output:
        process = subprocess.Popen(
            command, env=os.environ | variables, stdout=output, stderr=output
        )
        try:
            watched = psutil.Process(process.pid)
            while process.poll() is None and not kill_when():
                assert time.monotonic() < began + HANG_SECONDS, "the copy hangs"
                with suppress(psutil.NoSuchProcess):
                    peak_bytes = max(peak_bytes, watched.memory_info().rss)
                    cpu_s = sum(watched.cpu_times()[:2])
                time.sleep(0.05)
        finally:
            process.kill()
            process.wait()
        output.seek(0)
        return Run(
            process.returncode, output.read(), peak_bytes, cpu_s, time.monotonic() - began
        )
