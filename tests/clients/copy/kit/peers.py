"""Starts Valkey, three S3 servers and a standalone node on loopback, all with the same login."""

import json
import os
import subprocess
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from tempfile import TemporaryDirectory

from botocore.exceptions import ClientError

from anel.testing.free_ports import HOST, FreePorts
from tests.kit import aws
from tests.process.kit.waiting import wait_until

# Garage takes only keys of this form.
SECRET = 64 * "d"
KEY = ("GK" + 24 * "d", SECRET)
LOGIN = {"PASSWORD": SECRET, "ACCESS_KEY_ID": KEY[0], "SECRET_ACCESS_KEY": SECRET}


@contextmanager
def _free_ports(count):
    with closing(FreePorts()) as free:
        ports = [free.take() for _ in range(count)]
        free.ready()
        yield ports


@contextmanager
def _running(command, variables, port, health_path="", files=None):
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
        for name, text in (files or {}).items():
            Path(folder, name).write_text(text)
        variables = variables | {"PATH": os.environ["PATH"], "HOME": folder}
        process = subprocess.Popen(
            command.split(), cwd=folder, env=variables, stdout=subprocess.DEVNULL
        )
        try:
            wait_until(is_ready)
            yield folder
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
def garage():
    def order(words):
        command = ["garage", "-c", "garage.toml", *words.split()]
        return subprocess.check_output(command, cwd=folder, text=True)

    with _free_ports(2) as (port, rpc):
        settings = f"""
            metadata_dir = "meta"
            data_dir = "data"
            replication_factor = 1
            rpc_bind_addr = "{HOST}:{rpc}"
            rpc_public_addr = "{HOST}:{rpc}"
            rpc_secret = "{SECRET}"
            s3_api = {{ s3_region = "us-east-1", api_bind_addr = "{HOST}:{port}" }}
        """
        files, variables = {"garage.toml": settings}, {"RUST_LOG": "error"}
        with _running("garage -c garage.toml server", variables, port, files=files) as folder:
            order(f"layout assign -z home -c 1G {order('node id -q').partition('@')[0]}")
            order("layout apply --version 1")
            order(f"key import --yes {KEY[0]} {SECRET}")
            order(f"key allow --create-bucket {KEY[0]}")
            yield f"http://{HOST}:{port}"


@contextmanager
def seaweedfs():
    def stores():
        try:
            if not s3.list_buckets()["Buckets"]:
                s3.create_bucket(Bucket="probe")
            return s3.put_object(Bucket="probe", Key="probe", Body="x")
        except ClientError:
            return False

    credentials = [{"accessKey": KEY[0], "secretKey": SECRET}]
    admin = {"name": "admin", "credentials": credentials, "actions": ["Admin"]}
    files = {"s3.json": json.dumps({"identities": [admin]})}
    parts = ("s3", "master", "volume", "filer")
    names = [f"{part}.port{kind}" for part in parts for kind in ("", ".grpc")]
    with _free_ports(len(names)) as ports:
        command = (
            f"weed -logtostderr=false -logdir=. server -dir=. -ip={HOST} -master.telemetry=false "
            "-master.volumeSizeLimitMB=64 -volume.max=99 -filer.localSocket=filer.sock "
            "-s3 -s3.config=s3.json -s3.port.iceberg=0 -s3.localSocket=s3.sock"
        )
        command += "".join(f" -{name}={port}" for name, port in zip(names, ports, strict=True))
        with _running(command, {}, ports[0], files=files):
            with closing(aws.connect(url := f"http://{HOST}:{ports[0]}", "s3", key=KEY)) as s3:
                wait_until(stores)
            yield url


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
