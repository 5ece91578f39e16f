"""The servers under test: a ring started by `anel up`, and its peers."""

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, Literal

from anel.testing.free_ports import free_offset

ROOT = Path(__file__).resolve().parent.parent
AWS_KEY = "benchmark"  # Both the id and the secret.
START_WAIT_S = 90
STOP_WAIT_S = 10
PING = b"*1\r\n$4\r\nPING\r\n"
SET = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"
API_VERSIONS = b"\0\0\0\x0a\0\x12\0\0\0\0\0\1\0\0"
HTTP_GET = b"GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"

Durability = Literal["group", "periodic", "none"]


@dataclass(frozen=True)
class Server:
    """What runs: where its Redis doors are, and the processes whose CPU and memory count."""

    name: str
    addresses: list[tuple[str, int]]
    pids: list[int]
    ready_s: float
    """From the start of the command to the first answer on its first door."""
    cql: list[tuple[str, int]] = field(default_factory=list)
    """Its CQL doors."""
    aws: list[tuple[str, int]] = field(default_factory=list)
    kafka: list[tuple[str, int]] = field(default_factory=list)
    http: list[tuple[str, int]] = field(default_factory=list)


def anel() -> str:
    """Find the command of this environment."""
    return str(Path(sys.executable).with_name("anel"))


def free_port() -> int:
    """Ask the kernel for a port that nobody has."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port: int = listener.getsockname()[1]
        return port


def first_answer(
    address: tuple[str, int], request: bytes, wanted: bytes, until: float
) -> float:
    """Ask until the wanted answer comes; tell when it came.

    Raises:
        TimeoutError: It did not come in time.
    """
    last = b""
    while time.perf_counter() < until:
        with contextlib.suppress(OSError), socket.create_connection(address, 1) as link:
            link.settimeout(1)
            link.sendall(request)
            last = link.recv(256)
            if last.startswith(wanted):
                return time.perf_counter()
        time.sleep(0.002)
    raise TimeoutError(f"{address} did not answer {wanted!r}; the last answer was {last!r}")


@contextlib.contextmanager
def running(command: list[str], log: Path) -> Iterator[subprocess.Popen[str]]:
    """Run a server in the foreground and stop it at the end, with a bound."""
    with log.open("w") as errors:
        child = subprocess.Popen(
            command,
            cwd=ROOT,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
            encoding="utf-8",
        )
        try:
            yield child
        finally:
            child.send_signal(signal.SIGTERM)
            try:
                child.communicate(timeout=STOP_WAIT_S)
            except subprocess.TimeoutExpired:
                child.kill()
                child.communicate()


@contextlib.contextmanager
def ring(
    folder: Path,
    nodes: int,
    *,
    replication: int,
    durability: Durability = "group",
    options: Sequence[str] = (),
    checkout: Path | None = None,
    variables: Mapping[str, str] | None = None,
    is_kept: bool = False,
) -> Iterator[Server]:
    """Run a fresh ring; its first QUORUM write has been answered when this yields.

    Args:
        checkout: Run the release in this folder instead, with this environment's packages.
        variables: Are added to its environment.
        is_kept: Start on the data of the last such ring, and leave it for the next.
    """
    offset = free_offset(nodes)
    data = folder / f"ring-{nodes}-{replication}-{durability}"
    if not is_kept:
        shutil.rmtree(data, ignore_errors=True)
    command = [anel(), "up", "--json", "--nodes", str(nodes), "--replication", str(replication)]
    command += options
    command += ["--durability", durability, "--data", str(data), "--port-offset", str(offset)]
    if checkout is not None:
        command = ["env", f"PYTHONPATH={checkout / 'src'}", *command]
    if variables:
        command = ["env", *map("=".join, variables.items()), *command]
    started = time.perf_counter()
    with running(command, folder / f"{data.name}.log") as child:
        address = ("127.0.0.1", 6379 + offset)
        if nodes == 1:
            answered = first_answer(address, PING, b"+PONG", started + START_WAIT_S)
        else:
            answered = first_answer(address, SET, b"+OK", started + START_WAIT_S)
        assert child.stdout is not None
        told = json.loads(next(line for line in child.stdout if line.startswith("{")))
        yield Server(
            f"anel, {nodes} node{'s' if nodes > 1 else ''}, {durability}",
            doors(told, "resp"),
            [node["pid"] for node in told["nodes"]],
            answered - started,
            doors(told, "cql"),
            doors(told, "aws"),
            doors(told, "kafka"),
            doors(told, "http"),
        )
    if not is_kept:
        shutil.rmtree(data, ignore_errors=True)


def page(address: tuple[str, int], path: str) -> str:
    """Read a page of a node's HTTP door."""
    with contextlib.closing(HTTPConnection(*address, timeout=START_WAIT_S)) as link:
        link.request("GET", path)
        return link.getresponse().read().decode()


def metric(address: tuple[str, int], name: str) -> float:
    """Read one of a node's metrics that has no labels."""
    lines = page(address, "/metrics").splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))


def doors(told: dict[str, Any], kind: str) -> list[tuple[str, int]]:
    """List the doors of one kind from what `anel up --json` told."""
    where = [node[kind].rpartition(":") for node in told["nodes"] if kind in node]
    return [(host, int(port)) for host, _, port in where]


def cassandra() -> Server | None:
    """Find the Cassandra that ANEL_CASSANDRA names; it runs already, on this machine."""
    address = os.environ.get("ANEL_CASSANDRA")
    if address is None:
        return None
    host, _, port = address.rpartition(":")
    pids = [
        int(entry.parent.name)
        for entry in Path("/proc").glob("[0-9]*/cmdline")
        if b"org.apache.cassandra.service.CassandraDaemon" in command_line(entry)
    ]
    return Server("cassandra", [], pids, 0.0, [(host, int(port))])


def command_line(entry: Path) -> bytes:
    """Read how a process was started; nothing if it has gone."""
    try:
        return entry.read_bytes()
    except OSError:
        return b""


@contextlib.contextmanager
def dynalite(folder: Path) -> Iterator[Server | None]:
    """Run dynalite with its items in LevelDB; yields None unless it is on the PATH."""
    program, port, data = shutil.which("dynalite"), free_port(), folder / "dynalite"
    options = ["--host", "127.0.0.1", "--port", str(port), "--path", str(data)]
    command = [program, *options, "--createTableMs", "0"] if program else []
    yield from _aws_peer("dynalite", command, port, folder)
    shutil.rmtree(data, ignore_errors=True)


@contextlib.contextmanager
def moto(folder: Path) -> Iterator[Server | None]:
    """Run moto's server; yields None unless it is on the PATH."""
    program, port = shutil.which("moto_server"), free_port()
    command = [program, "--host", "127.0.0.1", "--port", str(port)] if program else []
    yield from _aws_peer("moto", command, port, folder)


@contextlib.contextmanager
def seaweedfs(folder: Path) -> Iterator[Server | None]:
    """Run SeaweedFS with its S3 gateway, as one process; yields None unless `weed` is on the PATH."""
    program, data = shutil.which("weed"), folder / "seaweedfs"
    ports = {name: free_port() for name in ("master", "volume", "filer", "s3")}
    options = [f"-dir={data}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]
    options += ["-master.volumeSizeLimitMB=256", "-volume.max=30", "-s3", "-s3.port.iceberg=0"]
    options += [f"-{name}.localSocket={data / name}.sock" for name in ("filer", "s3")]
    for name, port in ports.items():
        options += [f"-{name}.port={port}", f"-{name}.port.grpc={free_port()}"]
    data.mkdir(exist_ok=True)
    (data / "s3.json").write_text(
        '{"identities": [{"name": "anonymous", "actions": ["Admin"]}]}'
    )
    options.append(f"-s3.config={data / 's3.json'}")
    command = [program, "server", *options] if program else []
    yield from _aws_peer("SeaweedFS", command, ports["s3"], folder)
    shutil.rmtree(data, ignore_errors=True)


@contextlib.contextmanager
def minio(folder: Path) -> Iterator[Server | None]:
    """Run MinIO on one drive, without console or update check; None unless it is on the PATH."""
    program, port, data = shutil.which("minio"), free_port(), folder / "minio"
    variables = [f"HOME={data}", f"MINIO_ROOT_USER={AWS_KEY}", f"MINIO_ROOT_PASSWORD={AWS_KEY}"]
    variables += ["MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off"]
    options = ["--quiet", "--address", f"127.0.0.1:{port}", str(data / "drive")]
    command = ["env", *variables, program, "server", *options] if program else []
    # It answers 503 until it is ready, and then refuses a request without a signature.
    yield from _aws_peer("MinIO", command, port, folder, b"HTTP/1.1 403")
    shutil.rmtree(data, ignore_errors=True)


@contextlib.contextmanager
def elasticmq(folder: Path) -> Iterator[Server | None]:
    """Run ElasticMQ, in memory; yields None unless ANEL_ELASTICMQ is its class path.

    Maven's `dependency:copy-dependencies` fetches `org.elasticmq:elasticmq-server_2.13`.
    """
    class_path, port = os.environ.get("ANEL_ELASTICMQ"), free_port()
    settings = {
        "rest-sqs.bind-hostname": "127.0.0.1",
        "rest-sqs.bind-port": port,
        "rest-stats.enabled": "false",
        "node-address.host": "127.0.0.1",
        "node-address.port": port,
        "logback.configurationFile": folder / "logback.xml",
    }
    (folder / "logback.xml").write_text('<configuration><root level="OFF"/></configuration>')
    options = [f"-D{name}={value}" for name, value in settings.items()]
    command = (
        ["java", *options, "-cp", class_path, "org.elasticmq.server.Main"] if class_path else []
    )
    yield from _aws_peer("ElasticMQ", command, port, folder)


def _aws_peer(
    name: str, command: list[str], port: int, folder: Path, ready: bytes = b"HTTP/1.1"
) -> Iterator[Server | None]:
    if not command:
        yield None
        return
    address, started = ("127.0.0.1", port), time.perf_counter()
    with running(command, folder / f"{name}.log") as child:
        answered = first_answer(address, HTTP_GET, ready, started + START_WAIT_S)
        yield Server(name, [], [child.pid], answered - started, aws=[address])


@contextlib.contextmanager
def kafka_broker(folder: Path) -> Iterator[Server | None]:
    """Run one Apache Kafka on loopback; yields None unless ANEL_KAFKA_JARS names its jars' folder.

    Maven fetches them: `mvn dependency:copy-dependencies` for org.apache.kafka:kafka_2.13:4.4.0.
    """
    jars = os.environ.get("ANEL_KAFKA_JARS")
    if jars is None:
        yield None
        return
    address, controller = ("127.0.0.1", free_port()), f"127.0.0.1:{free_port()}"
    data, settings = folder / "kafka", folder / "kafka.properties"
    settings.write_text(f"""
        node.id=0
        process.roles=broker,controller
        listeners=PLAINTEXT://127.0.0.1:{address[1]},CONTROLLER://{controller}
        controller.listener.names=CONTROLLER
        controller.quorum.voters=0@{controller}
        log.dirs={data}
        group.initial.rebalance.delay.ms=0
        offsets.topic.num.partitions=1
        offsets.topic.replication.factor=1
        transaction.state.log.min.isr=1
        transaction.state.log.num.partitions=1
        transaction.state.log.replication.factor=1
    """)
    java = ["java", "-Xmx1g", "-cp", f"{jars}/*"]
    formatting = ["kafka.tools.StorageTool", "format", "-t", "QW5lbCBiZW5jaG1hcmtzLg"]
    subprocess.run([*java, *formatting, "-c", str(settings)], check=True, capture_output=True)
    started = time.perf_counter()
    with running([*java, "kafka.Kafka", str(settings)], folder / "kafka.log") as child:
        answered = first_answer(address, API_VERSIONS, b"\0", started + START_WAIT_S)
        yield Server("Kafka", [], [child.pid], answered - started, kafka=[address])
    shutil.rmtree(data, ignore_errors=True)


@contextlib.contextmanager
def redis_server(folder: Path, *, fsync: str = "") -> Iterator[Server | None]:
    """Run redis-server; yields None where it is not installed.

    Args:
        folder: Where it keeps what it keeps.
        fsync: Its `appendfsync`, `everysec` or `always`. By default it keeps nothing on disk.
    """
    program = shutil.which("redis-server")
    if program is None:
        yield None
        return
    port = free_port()
    command = [
        program,
        "--port",
        str(port),
        "--bind",
        "127.0.0.1",
        "--save",
        "",
        "--dir",
        str(folder),
        *(("--appendonly", "yes", "--appendfsync", fsync) if fsync else ()),
    ]
    started = time.perf_counter()
    with running(command, folder / "redis.log") as child:
        address = ("127.0.0.1", port)
        answered = first_answer(address, PING, b"+PONG", started + START_WAIT_S)
        # Its chatter is not read while it runs; it says far less than a pipe holds.
        yield Server("redis-server", [address], [child.pid], answered - started)
    shutil.rmtree(folder / "appendonlydir", ignore_errors=True)
