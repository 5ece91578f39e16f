"""Run the measurements, print each as it comes, and keep them.

    python -m bench                      all of them, about an hour
    python -m bench --only redis cql     these; the page keeps the others as they were
    python -m bench --only cql --dry     keeps nothing
    python -m bench --only counted       lines, messages, entries and fsyncs; needs no quiet machine
    python -m bench --only scaling       the same in rings of up to 48 nodes

Quote the ratios: on a shared machine absolute figures move by tens of per cent from one minute
to the next.
"""

import argparse
import os
import signal
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from bench import aims, floods, footprint, parts, report, sizes
from bench.applications import applications, applications_line
from bench.conditional import conditional
from bench.counted import counted, counted_line
from bench.distance import distance, distance_line
from bench.dynamodb import dynamodb, dynamodb_sizes
from bench.five_nodes import five_nodes, five_nodes_line
from bench.functions import functions
from bench.indexes import indexes, views
from bench.kafka import kafka, kafka_starts
from bench.kafka_clients import kafka_client_line, kafka_clients
from bench.peers import peers, peers_line
from bench.pipelines import pipelines, pipelines_line
from bench.pops import pops
from bench.s3 import s3, s3_line
from bench.scaling import scaling, scaling_line
from bench.sqs import sqs, sqs_idle
from bench.vectors import vectors
from bench.wide.table import wide, wide_line

SIZES_DEFAULT = 5


class Part(NamedTuple):
    """One measurement: what yields its results, and what tells one of them in a line."""

    measure: Callable[[Path, argparse.Namespace], Iterator[dict[str, Any]]]
    line: Callable[[dict[str, Any]], str]


def load_line(load: dict[str, Any], peer_name: str = "redis-server", word: str = "") -> str:
    """Tell one comparison in a line."""
    peer = load["peer"]
    ratio = f", {peer['cpu_us'] / load['cpu_us']:.2f} of {peer_name}" if peer else ""
    return (
        f"{report.ring_name(load):22} {word or load['operation']} P{load['pipeline']:<3}"
        f"{load['ops_per_s']:9,.0f} ops/s  {load['cpu_us']:6.1f} us CPU an operation{ratio}"
    )


def cql_line(load: dict[str, Any]) -> str:
    """Tell one comparison of CQL in a line."""
    return load_line(load, "Cassandra", report.CQL_WORDS[load["operation"]])


def conditional_line(result: dict[str, Any]) -> str:
    """Tell what one kind of write costs in a line."""
    return (
        f"RF 3, group            {result['what']:24}{result['ops_per_s']:9,.0f} ops/s  "
        f"{result['cpu_us']:6.1f} us CPU an operation, {result['ratio']:.2f} of write + read"
    )


def _peer_ratio(result: dict[str, Any], name: str) -> str:
    """Return the end of a line that compares with a peer; empty if none was measured."""
    peer = result["peer"]
    return f", {peer['cpu_us'] / result['cpu_us']:.2f} of {name}" if peer else ""


def index_line(result: dict[str, Any]) -> str:
    """Return one line: what one kind of request costs."""
    ratio = _peer_ratio(result, "Cassandra")
    return (
        f"{result['rows']:10,} rows, one copy  {result['what']:26}{result['ops_per_s']:9,.0f} ops/s"
        f"  {result['cpu_us']:6.1f} us CPU an operation{ratio}"
    )


def vector_line(result: dict[str, Any]) -> str:
    """Return one line: what a vector search costs, and how much of the truth it finds."""
    peer = f", Cassandra's {result['peer']['recall']:.3f}" if result["peer"] else ""
    return f"{index_line(result)}; recall {result['recall']:.3f}{peer}"


def dynamodb_line(result: dict[str, Any]) -> str:
    """Return one line: what one of DynamoDB's operations costs."""
    ratio = _peer_ratio(result, "dynalite")
    return (
        f"RF {result['copies']}, {result['items']:9,} items  {result['what']:22}"
        f"{result['ops_per_s']:9,.0f} ops/s  {result['cpu_us']:6.1f} us CPU an operation{ratio}"
    )


def kafka_line(result: dict[str, Any]) -> str:
    """Return one line: what appending or fetching one batch costs."""
    ratio = _peer_ratio(result, "Kafka")
    return (
        f"RF {result['copies']}, {result['what']:7}{result['batch_bytes']:8,} B"
        f"{result['ops_per_s']:10,.0f} batches/s  {result['cpu_us']:7.1f} us CPU a batch{ratio}"
    )


def kafka_start_line(start: dict[str, Any]) -> str:
    """Return one line: how soon a server acknowledges its first record."""
    added = (
        "" if start["port_mb"] is None else f", of which {start['port_mb']:.1f} for the port"
    )
    return f"first record, {start_line(start)}{added}"


def sqs_line(result: dict[str, Any]) -> str:
    """Return one line: what a request of SQS costs."""
    ratios = "".join(f", {ratio:.2f} of {name}" for name, ratio in result["ratios"].items())
    return (
        f"RF {result['copies']}, {result['waiting']:9,} waiting, batches of {result['batch']:<3}"
        f"{result['ops_per_s']:9,.0f} ops/s  {result['cpu_us']:6.1f} us CPU an operation{ratios}"
    )


def idle_line(result: dict[str, Any]) -> str:
    return f"{result['polls']:4} long polls  {result['cpu_ms_per_s']:.1f} ms CPU a second"


def collection_line(load: dict[str, Any]) -> str:
    """Return one line: what one command on a collection costs."""
    peer = load["peer"]
    ratio = f", {peer['cpu_us'] / load['cpu_us']:.2f} of redis-server" if peer else ""
    return (
        f"RF {load['copies']}, {load['elements']:9,} elements {load['operation']:12}"
        f"{load['ops_per_s']:9,.0f} ops/s  {load['cpu_us']:6.1f} us CPU an operation{ratio}"
    )


def pops_line(stage: dict[str, Any]) -> str:
    """Return one line: what a push and a pop cost after so many."""
    return (
        f"a node dead, {stage['kind']:10} {stage['popped']:9,} popped  "
        f"{stage['cpu_us']:6.1f} us CPU a push and a pop"
    )


def size_line(size: dict[str, Any]) -> str:
    """Tell one size in a line."""
    return (
        f"{size['keys']:10,} keys    SET {size['SET']['cpu_us']:6.1f} us    "
        f"GET {size['GET']['cpu_us']:6.1f} us    {size['resident_mb']:.0f} MB"
    )


def set_line(size: dict[str, Any]) -> str:
    """Return one line: what adding to CQL's sets of one size costs."""
    return f"sets of {size['elements']:7,} elements  {size['cpu_us']:6.1f} us CPU to add one"


def functions_line(result: dict[str, Any]) -> str:
    """Return one line: how soon a warm function is called."""
    return (
        f"{result['source']:7} RF {result['copies']}: called {result['p50_ms']:.1f} ms after the "
        f"write was sent, p99 {result['p99_ms']:.1f} ms"
    )


def start_line(start: dict[str, Any]) -> str:
    """Tell one start in a line."""
    return f"{start['what']}: {start['seconds']:.2f} s, {start['resident_mb']:.0f} MB"


PARTS = {
    "starts": Part(parts.starts, start_line),
    "peers": Part(peers, peers_line),
    "distance": Part(distance, distance_line),
    "applications": Part(applications, applications_line),
    "five-nodes": Part(five_nodes, five_nodes_line),
    "counted": Part(counted, counted_line),
    "scaling": Part(scaling, scaling_line),
    "redis": Part(parts.by_redis, load_line),
    "cql": Part(parts.by_cql, cql_line),
    "conditional": Part(conditional, conditional_line),
    "indexes": Part(indexes, index_line),
    "views": Part(views, index_line),
    "vectors": Part(vectors, vector_line),
    "collections": Part(sizes.by_collections, collection_line),
    "pipelines": Part(pipelines, pipelines_line),
    "pops": Part(pops, pops_line),
    "sizes": Part(sizes.by_keys, size_line),
    "sets": Part(sizes.by_sets, set_line),
    "dynamodb": Part(dynamodb, dynamodb_line),
    "dynamodb-sizes": Part(dynamodb_sizes, dynamodb_line),
    "kafka": Part(kafka, kafka_line),
    "kafka-clients": Part(kafka_clients, kafka_client_line),
    "kafka-starts": Part(kafka_starts, kafka_start_line),
    "s3": Part(s3, s3_line),
    "wide": Part(wide, wide_line),
    "sqs": Part(sqs, sqs_line),
    "sqs-idle": Part(sqs_idle, idle_line),
    "floods": Part(floods.floods, floods.flood_line),
    "functions": Part(functions, functions_line),
    "tables": Part(footprint.tables, footprint.tables_line),
    "rest": Part(footprint.rest, footprint.rest_line),
    "files": Part(footprint.files, footprint.files_line),
}


def arguments() -> argparse.Namespace:
    """Read what was asked."""
    parser = argparse.ArgumentParser(prog="python -m bench", description="Measure a ring.")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS), metavar="PART",
        help=f"of {', '.join(PARTS)}",
    )  # fmt: skip
    parser.add_argument("--seconds", type=float, default=2.0, help="of each measurement")
    parser.add_argument("--rounds", type=int, default=3, help="of each pair, A B A B")
    parser.add_argument(
        "--sizes", type=int, default=SIZES_DEFAULT, metavar="N",
        help="up to 10^N rows or elements, ten times the keys, a tenth of the vectors (default 5)",
    )  # fmt: skip
    parser.add_argument("--starts", type=int, default=5, help="starts to take the median of")
    parser.add_argument("--floods", nargs="+", choices=floods.LOADS, default=list(floods.LOADS))
    parser.add_argument("--dry", action="store_true", help="print only; keep nothing")
    return parser.parse_args()


def measured(part: Part, options: argparse.Namespace) -> list[dict[str, Any]]:
    """Return a part's results, and print each as it comes."""
    results = []
    with tempfile.TemporaryDirectory(prefix="anel-bench-") as folder:
        for result in part.measure(Path(folder), options):
            results.append(result)
            print(part.line(result), flush=True)
    return results


def main() -> int:
    """Measure, print and keep; a part that fails is reported, and does not stop the others."""
    options = arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # So that no server is left behind.
    setting = report.setting(os.cpu_count())
    run: dict[str, Any] = {"setting": setting, "load_average": os.getloadavg()[0]}
    run |= {"seconds": options.seconds, "rounds": options.rounds}
    for number, name in enumerate(options.only, 1):
        print(f"\n{name} ({number} of {len(options.only)})", flush=True)
        try:
            run[name] = measured(PARTS[name], options)
        except Exception:  # noqa: BLE001
            traceback.print_exc()
    print(aims.aims_lists(run))
    if not options.dry:
        report.keep(run)
        report.write_page(report.latest(PARTS))
        print("kept in bench/history.jsonl, tables in bench/README.md")
    if failed := [name for name in options.only if name not in run]:
        print(f"not measured, because of the errors above: {', '.join(failed)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
