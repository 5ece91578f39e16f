"""Starts Valkey, MinIO and a standalone node on loopback, all with the same login."""

import os
import subprocess
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from tempfile import TemporaryDirectory

from anel.testing.free_ports import HOST, FreePorts
from tests.process.kit.waiting import wait_until

SECRET = "dummy-secret"
KEY = ("dummy", SECRET)
LOGIN = {"PASSWORD": SECRET, "ACCESS_KEY_ID": KEY[0], "SECRET_ACCESS_KEY": SECRET}


@contextmanager
def _free_ports(count):
    with closing(FreePorts()) as free:
        ports = [free.take() for _ in range(count)]
        free.ready()
        yield ports


@contextmanager
def _running(command, variables, port, health_path=""):
    def is_ready():
        assert process.poll() is None, command
        try:
            with closing(HTTPConnection(HOST, port)) as connection:
                connection.connect()
                if health_path:
                    connection.request("GET", health_path)
                return not health_path or connection.getresponse().status == 200
        except OSError:
            return False

    with TemporaryDirectory() as folder:
        variables = variables | {"PATH": os.environ["PATH"], "HOME": folder}
        process = subprocess.Popen(
            command.split(), cwd=folder, env=variables, stdout=subprocess.DEVNULL
        )
        try:
            wait_until(is_ready)
            yield
        finally:
            process.kill()
            process.wait()


@contextmanager
def redis(program):
    with _free_ports(1) as (port,):
        command = f"{program} --bind {HOST} --port {port} --requirepass {SECRET} --save 86400 1"
        with _running(command, {}, port):
            yield f"redis://:{SECRET}@{HOST}:{port}"


@contextmanager
def minio():
    variables = {"MINIO_ROOT_USER": KEY[0], "MINIO_ROOT_PASSWORD": SECRET}
    variables |= dict.fromkeys(
        ("MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"), "off"
    )
    with _free_ports(1) as (port,):
        command = f"minio server --quiet --address {HOST}:{port} drive"
        with _running(command, variables, port, "/minio/health/cluster"):
            yield f"http://{HOST}:{port}"


@contextmanager
def standalone():
    """Yield the URLs of Redis and of S3."""
    doors = ("RESP", "AWS", "HTTP", "CQL", "KAFKA", "INTERNODE")
    with _free_ports(len(doors)) as ports:
        settings = {
            f"LISTEN_{d}": f"{HOST}:{port}" for d, port in zip(doors, ports, strict=True)
        }
        settings |= {f"LISTEN_{door}_PUBLISHED": "off" for door in ("RESP", "CQL", "KAFKA")}
        settings |= LOGIN | {"DATA": "node"}
        variables = {f"ANEL_{name}": value for name, value in settings.items()}
        with _running("anel node", variables, ports[2], "/readyz"):
            yield f"redis://:{SECRET}@{HOST}:{ports[0]}", f"http://{HOST}:{ports[1]}"
