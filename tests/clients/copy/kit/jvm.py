"""Starts real Cassandra and Kafka on loopback. Run as a program, it fetches them with Maven."""

import os
import re
import shutil
import socket
import subprocess
import sys
from contextlib import closing, contextmanager
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from anel.testing.free_ports import HOST, FreePorts
from tests.process.kit.waiting import wait_until

HOME = Path(sys.prefix) / "jvm"
JAVA_VERSIONS = {"cassandra": 17, "kafka": 25}  # Cassandra 5.0 runs on no later one.
_JVM_FOLDERS = {"/usr/lib/jvm": "*", "/Library/Java/JavaVirtualMachines": "*/Contents/Home"}
START_S = 300  # Cassandra needs a minute on a busy machine.
_KAFKA_PARTS = "kafka_2.13 connect-mirror connect-runtime connect-json"
_ARTIFACTS = {
    "cassandra": ["org.apache.cassandra:cassandra-all:5.0.9"],
    "kafka": [
        *(f"org.apache.kafka:{part}:4.4.0" for part in _KAFKA_PARTS.split()),
        "org.slf4j:slf4j-simple:1.7.36",
    ],
}
_OPENED_TO_CASSANDRA = {
    "java.base": "jdk.internal.misc jdk.internal.ref jdk.internal.loader jdk.internal.reflect "
    "jdk.internal.math jdk.internal.module sun.nio.ch java.io java.nio java.net java.lang "
    "java.lang.reflect java.lang.module java.util java.util.concurrent java.util.concurrent.atomic",
    "jdk.management": "com.sun.management.internal",
    "java.rmi": "sun.rmi.registry sun.rmi.server",
    "java.management.rmi": "com.sun.jmx.remote.internal.rmi",
    "java.sql": "java.sql",
}
_CASSANDRA_SETTINGS = """
cluster_name: test
num_tokens: 1
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
commitlog_sync: periodic
commitlog_sync_period: 10000ms
seed_provider:
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters: [{{seeds: "{host}:{storage_port}"}}]
listen_address: {host}
rpc_address: {host}
storage_port: {storage_port}
native_transport_port: {port}
endpoint_snitch: SimpleSnitch
materialized_views_enabled: true
dynamic_data_masking_enabled: true
"""
_CASSANDRA_LOGGING = """<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%msg%n</pattern></encoder>
  </appender>
  <root level="WARN"><appender-ref ref="out"/></root>
</configuration>"""
_KAFKA_SETTINGS = """
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@{host}:{controller_port}
listeners=PLAINTEXT://{host}:{port},CONTROLLER://{host}:{controller_port}
controller.listener.names=CONTROLLER
log.dirs=logs
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
group.initial.rebalance.delay.ms=0
# A default that is not Anel's, and prompt retention and compaction.
log.retention.hours=720
log.retention.check.interval.ms=2000
log.initial.task.delay.ms=1000
log.cleaner.backoff.ms=1000
"""


@contextmanager
def cassandra(settings=""):
    """Yield the port of an empty Cassandra. The settings are further lines of its YAML file."""
    with _place() as (folder, port, storage_port):
        text = _CASSANDRA_SETTINGS.format(host=HOST, port=port, storage_port=storage_port)
        (folder / "cassandra.yaml").write_text(text + settings, "utf-8")
        (folder / "logback.xml").write_text(_CASSANDRA_LOGGING, "utf-8")
        command = _java(
            "cassandra",
            *(
                f"--add-opens={module}/{package}=ALL-UNNAMED"
                for module, packages in _OPENED_TO_CASSANDRA.items()
                for package in packages.split()
            ),
            f"-javaagent:{HOME}/cassandra/lib/jamm-0.4.0.jar",
            "-Dlogback.configurationFile=logback.xml",
            f"-Dcassandra.config={(folder / 'cassandra.yaml').as_uri()}",
            f"-Dcassandra.storagedir={folder}",
            "-Dcassandra-foreground=yes",
            "-Dcassandra.skip_wait_for_gossip_to_settle=0",
            "org.apache.cassandra.service.CassandraDaemon",
        )
        with _running(command, folder) as process:
            _await_port(process, port)
            yield port


@contextmanager
def kafka():
    """Yield the port of an empty broker."""
    with _place() as (folder, port, controller_port):
        text = _KAFKA_SETTINGS.format(host=HOST, port=port, controller_port=controller_port)
        (folder / "kafka.properties").write_text(text, "utf-8")
        formatting = f"kafka.tools.StorageTool format -t {'A' * 20}Bw -c kafka.properties"
        subprocess.run(_of_kafka(formatting), cwd=folder, check=True, timeout=START_S)
        with _running(_of_kafka("kafka.Kafka kafka.properties"), folder) as process:
            _await_port(process, port)
            yield port


@contextmanager
def mirror_maker(settings):
    """Run MirrorMaker 2 with the text of its settings file, and kill it at the end."""
    with TemporaryDirectory() as name:
        (Path(name) / "mirror.properties").write_text(settings, "utf-8")
        command = _of_kafka("org.apache.kafka.connect.mirror.MirrorMaker mirror.properties")
        with _running(command, name) as process:
            yield process


def _java(server, *words):
    jars = HOME / server / "lib"
    assert jars.is_dir(), f"{server} has not been fetched: run python -m {__spec__.name}"
    frugal = ("-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
    return [_find_java(JAVA_VERSIONS[server]), *frugal, "-cp", f"{jars}{os.sep}*", *words]


def _of_kafka(words):
    return _java("kafka", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", *words.split())


@contextmanager
def _place():
    with TemporaryDirectory() as name, closing(FreePorts()) as free:
        ports = free.take(), free.take()
        free.ready()
        yield Path(name), *ports


@contextmanager
def _running(command, folder):
    process = subprocess.Popen(command, cwd=folder)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def _await_port(process, port):
    def listens():
        assert process.poll() is None, "the server has ended"
        with socket.socket() as probe:
            return probe.connect_ex((HOST, port)) == 0

    wait_until(listens, within_ms=1000 * START_S)


def _fetch(server, artifacts):
    dependencies = "".join(
        "<dependency><groupId>{}</groupId><artifactId>{}</artifactId>"
        "<version>{}</version></dependency>".format(*artifact.split(":"))
        for artifact in artifacts
    )
    project = (
        "<project><modelVersion>4.0.0</modelVersion><groupId>anel.test</groupId>"
        f"<artifactId>{server}</artifactId><version>1</version>"
        f"<dependencies>{dependencies}</dependencies></project>"
    )
    folder = HOME / server
    fetched = folder / "fetched.xml"
    if fetched.exists() and fetched.read_text("utf-8") == project:
        return
    print(f"Installing {server} into {folder}", flush=True)
    if folder.exists():
        shutil.rmtree(folder)
    folder.mkdir(parents=True)
    (folder / "pom.xml").write_text(project, "utf-8")
    command = "mvn -q -B dependency:copy-dependencies -DoutputDirectory=lib"
    subprocess.run(command.split(), cwd=folder, check=True)
    (folder / "pom.xml").rename(fetched)


@cache
def _find_java(version):
    """Return the `java` of that release: on the PATH, in JAVA_HOME, or among the system's."""
    homes = [Path(home)] if (home := os.environ.get("JAVA_HOME")) else []
    for folder, pattern in _JVM_FOLDERS.items():
        homes += sorted(Path(folder).glob(pattern))
    for java in filter(None, map(shutil.which, ["java", *(it / "bin/java" for it in homes)])):
        shown = subprocess.run([java, "-version"], capture_output=True, text=True, check=False)
        if re.search(rf'version "{version}\b', shown.stderr):
            return java
    return None


def main():
    missing = [
        f"Java {version} for {server.title()}"
        for server, version in JAVA_VERSIONS.items()
        if _find_java(version) is None
    ]
    if shutil.which("mvn") is None:
        missing.append("Maven")
    if missing:
        sys.exit(
            f"Install {' and '.join(missing)}, or leave both servers out with make moves JVM=. "
            f"Java is looked for on the PATH, in JAVA_HOME, and in {' and '.join(_JVM_FOLDERS)}."
        )
    for server, artifacts in _ARTIFACTS.items():
        _fetch(server, artifacts)


if __name__ == "__main__":
    main()
