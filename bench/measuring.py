"""Load a server from a process of its own and see what that cost it.

    python -m bench.measuring '{"addresses": [["127.0.0.1", 6379]], "operation": "GET", ...}'

prints one line of JSON: operations, seconds, errors, and percentiles of a batch's round trip.
"""

import json
import subprocess
import sys
from dataclasses import asdict, replace
from statistics import fmean

from bench.collection_load import CollectionGenerator, PipelineGenerator
from bench.cql_load import CqlGenerator
from bench.dynamodb_load import DynamoDbGenerator
from bench.etcd_load import EtcdGenerator
from bench.kafka_load import KafkaGenerator
from bench.load import Generator, Load, Workload
from bench.processes import cpu_s
from bench.s3_load import S3Generator
from bench.servers import ROOT, Server
from bench.sqs_load import SqsGenerator


def generate(workload: Workload) -> Load:
    """Run a workload in a process of its own."""
    command = [sys.executable, "-m", "bench.measuring", json.dumps(asdict(workload))]
    answer = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if answer.returncode != 0:
        raise RuntimeError(f"the load on {workload.addresses} failed: {answer.stderr[-2000:]}")
    load = Load(**json.loads(answer.stdout))
    if load.errors:
        raise RuntimeError(f"{load.errors} wrong replies, the first: {load.first_error}")
    return load


def measure(server: Server, workload: Workload) -> dict[str, float]:
    """Load one server and tell rate, latency, and the CPU of all its processes."""
    before = cpu_s(server.pids)
    load = generate(replace(workload, addresses=server.addresses))
    used = cpu_s(server.pids) - before
    return {
        "ops_per_s": load.operations / load.seconds,
        "p50_us": load.p50_us,
        "p99_us": load.p99_us,
        "cpu_us": used / load.operations * 1e6,
    }


def least(rounds: list[dict[str, float]]) -> dict[str, float]:
    """Take the round that cost the least CPU: what else a machine does only adds to it."""
    return min(rounds, key=lambda figures: figures["cpu_us"])


def mean(rounds: list[dict[str, float]]) -> dict[str, float]:
    """Average rounds: where data is large, the cheapest is the one without a compaction."""
    return {name: fmean(figures[name] for figures in rounds) for name in rounds[0]}


def main() -> None:
    """Run the workload given as JSON, and print what came of it."""
    workload = Workload(**json.loads(sys.argv[1]))
    workload.addresses[:] = [(host, port) for host, port in workload.addresses]
    generators = {
        "cql": CqlGenerator,
        "pipelines": PipelineGenerator,
        "collections": CollectionGenerator,
        "dynamodb": DynamoDbGenerator,
        "etcd": EtcdGenerator,
        "kafka": KafkaGenerator,
        "s3": S3Generator,
        "sqs": SqsGenerator,
    }
    print(json.dumps(asdict(generators.get(workload.protocol, Generator)(workload).run())))


if __name__ == "__main__":
    main()
