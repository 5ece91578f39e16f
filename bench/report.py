"""What is kept of a run: a line of bench/history.jsonl, tables in bench/README.md, and summaries.

A run may hold only some of the parts: the pages show the latest results of each.
"""

import json
import platform
import subprocess
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from statistics import median
from typing import Any

import anel

ROOT = Path(__file__).resolve().parent.parent
HISTORY = ROOT / "bench" / "history.jsonl"
PAGE = ROOT / "bench" / "README.md"
SUMMARY_PAGE = ROOT / "docs" / "performance.md"
HEADLINE_PAGE = ROOT / "README.md"
QUEUES_PAGE = ROOT / "docs" / "howto" / "run-task-queues.md"
APPLICATION_SERVERS = {
    "one_cpu_us": "one node",
    "cpu_us": "three nodes",
    "synced_cpu_us": "redis-server that syncs",
}
QUEUES = {"a Celery task": "Celery", "an RQ job": "RQ", "a BullMQ job": "BullMQ"}
HEADLINE_WORKERS = 16  # The most that are measured; the page on task queues also shows one.
ONE_NODE = "`anel up --nodes 1` to its first PONG"
FIVE_NODES = "`anel up --nodes 5` to the first QUORUM write"
PEER = "redis-server to its first PONG"
CQL_WORDS = {"SET": "INSERT", "GET": "SELECT"}
SQS_PEERS = ("ElasticMQ", "moto", "short queue")
S3_PEERS = ("moto", "SeaweedFS", "MinIO", "/files")
IDLE = "an idle node, in a second"
SUMMARY_BEGIN, SUMMARY_END = "<!-- summary: begin -->", "<!-- summary: end -->"
BEGIN, END = "<!-- made by `make bench`: begin -->", "<!-- made by `make bench`: end -->"


def git(*arguments: str) -> str:
    """Ask git about this checkout; nothing where it is none."""
    command = ["git", *arguments]
    answer = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    return answer.stdout.strip()


def processor() -> str:
    """Name the processor as the kernel does."""
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            return line.partition(":")[2].strip()
    return platform.machine()


def setting(cpus: int | None) -> dict[str, Any]:
    """Describe where and on what a run was made."""
    return {
        "release": anel.__version__.rpartition(".")[0],
        "commit": git("rev-parse", "--short=12", "HEAD"),
        "changed": bool(git("status", "--porcelain", "--untracked-files=no", "--", "src")),
        "at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        "python": platform.python_version(),
        "system": f"{platform.system()} {platform.machine()}",
        "processor": processor(),
        "cpus": cpus,
    }


def keep(run: dict[str, Any]) -> None:
    """Add a run to the history, in place of the earlier results of its parts."""
    runs = [*map(json.loads, HISTORY.read_text().splitlines())] if HISTORY.exists() else []
    for earlier in runs:
        for part in _parts_of(run):
            earlier.pop(part, None)
    lines = [json.dumps(it, separators=(",", ":")) for it in (*filter(_parts_of, runs), run)]
    HISTORY.write_text("\n".join(lines) + "\n")


def _parts_of(run: dict[str, Any]) -> list[str]:
    return [name for name, results in run.items() if isinstance(results, list)]


def latest(parts: Iterable[str]) -> dict[str, Any]:
    """Gather the last results of each part from the history, with where each was made."""
    found: dict[str, Any] = {"made": {}}
    with HISTORY.open() as history:
        for run in map(json.loads, history):
            for part in parts:
                if part in run:
                    found[part] = run[part]
                    found["made"][part] = run["setting"]
    return found


def table(head: list[str], rows: list[list[str]]) -> str:
    """Write a table; every column but the first holds figures."""
    lines = [head, ["---", *["---:"] * (len(head) - 1)], *rows]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def thousands(number: float) -> str:
    """Write a count as people read it."""
    return f"{number:,.0f}"


def ring_name(load: dict[str, Any]) -> str:
    """Name the ring of one comparison."""
    return f"RF {load['copies']}, {load['durability']}"


def is_lone(result: dict[str, Any]) -> bool:
    return bool(result["connections"] == 1)


def beside_peer(result: dict[str, Any]) -> str:
    """Write the ratio to a result's peer, and the peer's CPU, from which it follows."""
    peer = result["peer"]
    return f"{peer['cpu_us'] / result['cpu_us']:.2f} ({peer['cpu_us']:,.1f})" if peer else "-"


def beside_peers(result: dict[str, Any], names: Iterable[str]) -> list[str]:
    """Write the same for each of several peers, of which a result keeps only the ratios."""
    ratios = (result["ratios"].get(name) for name in names)
    return [f"{each:.2f} ({each * result['cpu_us']:,.0f})" if each else "-" for each in ratios]


def with_range(middle: float, values: list[float], form: str = ",.0f", unit: str = "") -> str:
    """Write a figure, and in parentheses the least and the greatest of its turns."""
    return f"{middle:{form}}{unit} ({min(values):{form}}\N{EN DASH}{max(values):{form}})"


def ratio_to_peer(result: dict[str, Any]) -> str:
    """Write the ratio of the medians of CPU, with the range of the ratios of neighbouring turns."""
    peer = result["peer"]
    pairs = zip(peer["turns"]["cpu_us"], result["turns"]["cpu_us"], strict=True)
    ratios = [theirs / ours for theirs, ours in pairs]
    return with_range(peer["cpu_us"] / result["cpu_us"], ratios, ".2f")


def summary_table(results: list[dict[str, Any]]) -> str:
    """Write what SET and GET cost beside the peers that promise the same; three copies first."""
    rows = [
        [
            f"{each['operation']}, {ring_name(each)}" + ", a lone client" * is_lone(each),
            thousands(each["ops_per_s"]),
            f"{each['p50_us'] / 1000:.1f}",
            f"{each['cpu_us']:.0f}",
            f"{peer['name']}: {peer['cpu_us']:.0f}" if (peer := each["peer"]) else "-",
            ratio_to_peer(each) if peer else "-",
        ]
        for each in sorted(results, key=lambda each: -each["copies"])
    ]
    head = ["100,000 keys", "ops/s", "p50 ms", "CPU us/op", "Peer's CPU us/op", "Ratio"]
    return table(head, rows)


def headline_table(results: list[dict[str, Any]]) -> str:
    """Write the default ring's figures beside those of etcd and of redis-server."""
    head = ["", "Anel, three nodes", "etcd, three members", "redis-server, in memory"]
    busy = [each for each in results if each["copies"] == 3 and not is_lone(each)]
    lone = [each for each in results if is_lone(each)]
    rows = [_headline_row(each, "`{}`s a second", "ops_per_s") for each in busy]
    rows += [_headline_row(each, "Server CPU for a `{}`", "cpu_us", " µs") for each in busy]
    rows += [
        _headline_row(each, "A lone client's `{}` takes", "p50_us", " µs") for each in lone
    ]
    return table(head, rows)


def _headline_row(result: dict[str, Any], label: str, figure: str, unit: str = "") -> list[str]:
    cells = [
        with_range(server[figure], server["turns"][figure], unit=unit) if server else "-"
        for server in (result, result["peer"], result["in_memory"])
    ]
    return [label.format(result["operation"]), *cells]


def headline_queues_table(results: list[dict[str, Any]]) -> str:
    """Write the jobs that a core serves, in a column for each library."""
    queues = [
        it for it in results if it["what"] in QUEUES and it["workers"] == HEADLINE_WORKERS
    ]
    servers = {"cpu_us": "Anel, three nodes", "synced_cpu_us": "redis-server that syncs"}
    rows = [
        [name, *(thousands(_jobs_per_cpu_s(it[key])) if key in it else "-" for it in queues)]
        for key, name in servers.items()
    ]
    title = f"Jobs a second for each core, {HEADLINE_WORKERS} workers"
    return table([title, *(QUEUES[it["what"]] for it in queues)], rows)


def load_table(
    loads: list[dict[str, Any]],
    peer_name: str = "redis-server",
    words: dict[str, str] | None = None,
) -> str:
    """Write what an operation cost, each ring beside its peer in the same minutes."""
    head = ["operation", "ops/s", "p99 ms", "CPU us/op", f"ratio to {peer_name}"]
    rows = []
    for load in loads:
        word = (words or {}).get(load["operation"], load["operation"])
        rows.append(
            [
                f"{word} P{load['pipeline']}, {ring_name(load)}",
                thousands(load["ops_per_s"]),
                f"{load['p99_us'] / 1000:.1f}",
                f"{load['cpu_us']:.1f}",
                beside_peer(load),
            ]
        )
    return table(head, rows)


def distance_table(results: list[dict[str, Any]]) -> str:
    """Write how long writes at the leader take, by the round trip between the nodes."""
    rows = [
        [
            f"{each['round_trip_ms']} ms, {each['writers']} writing",
            thousands(each["ops_per_s"]),
            f"{each['p50_us'] / 1000:.1f}",
            thousands(peer["ops_per_s"]) if (peer := each["peer"]) else "-",
            f"{peer['p50_us'] / 1000:.1f}" if peer else "-",
        ]
        for each in results
    ]
    return table(["round trip, clients", "ops/s", "p50 ms", "etcd's ops/s", "its p50 ms"], rows)


def conditional_table(results: list[dict[str, Any]]) -> str:
    """Write what conditional writes cost beside a write and a read of the same ring."""
    rows = [
        [
            each["what"],
            thousands(each["ops_per_s"]),
            f"{each['p50_us'] / 1000:.1f}",
            f"{each['cpu_us']:.1f}",
            f"{each['ratio']:.2f}",
            f"{each['alone_us'] / 1000:.1f}",
        ]
        for each in results
    ]
    head = ["RF 3, group", "ops/s", "p50 ms", "CPU us/op", "ratio to QUORUM write + read"]
    head.append("p50 ms, one client alone")
    return table(head, rows)


def index_table(results: list[dict[str, Any]]) -> str:
    """Write what reads and writes of a table with an index cost."""
    rows = [
        [
            each["what"],
            thousands(each["rows"]),
            f"{each['p50_us'] / 1000:.1f}",
            f"{each['cpu_us']:.1f}",
            f"{each['peer']['cpu_us']:.1f}" if each["peer"] else "-",
            f"{each['peer']['cpu_us'] / each['cpu_us']:.2f}" if each["peer"] else "-",
        ]
        for each in results
    ]
    head = [
        "one copy, periodic",
        "rows",
        "p50 ms",
        "CPU us/op",
        "Cassandra's CPU us/op",
        "Ratio",
    ]
    return table(head, rows)


def _cost_rows(results: list[dict[str, Any]], size: str) -> list[list[str]]:
    """Return each load's cells; `size` names the field that the second column shows."""
    return [
        [
            f"{each['what']}, RF {each['copies']}",
            thousands(each[size]),
            thousands(each["ops_per_s"]),
            f"{each['p50_us'] / 1000:.1f}",
            f"{each['cpu_us']:.1f}",
            beside_peer(each),
        ]
        for each in results
    ]


def dynamodb_table(results: list[dict[str, Any]]) -> str:
    """Write what DynamoDB's operations cost."""
    head = [
        "32 connections, group",
        "items",
        "ops/s",
        "p50 ms",
        "CPU us/op",
        "ratio to dynalite",
    ]
    return table(head, _cost_rows(results, "items"))


def kafka_table(results: list[dict[str, Any]]) -> str:
    """Write what appending and fetching Kafka's batches costs."""
    head = [
        "one partition, group",
        "bytes",
        "batches/s",
        "p50 ms",
        "CPU us/batch",
        "ratio to Kafka",
    ]
    return table(head, _cost_rows(results, "batch_bytes"))


def kafka_client_table(results: list[dict[str, Any]]) -> str:
    """Write what a MiB of 1,000-byte records costs with confluent-kafka's clients."""
    rows = [
        [
            f"{each['what']}, RF {each['copies']}",
            each["batches"],
            thousands(each["mib_per_s"]),
            thousands(each["cpu_us"]),
            beside_peer(each),
        ]
        for each in results
    ]
    head = ["one partition, group", "batches", "MiB/s", "CPU us/MiB", "ratio to Kafka"]
    return table(head, rows)


def kafka_start_table(starts: list[dict[str, Any]]) -> str:
    """Write how soon the first record is acknowledged, and the memory of a node then."""
    rows = [
        [
            each["what"],
            f"{each['seconds']:.2f}",
            f"{each['resident_mb']:.0f}",
            "-" if each["port_mb"] is None else f"{each['port_mb']:.1f}",
        ]
        for each in starts
    ]
    return table(["first record", "seconds", "MB a node", "MB for the port"], rows)


def sqs_table(results: list[dict[str, Any]]) -> str:
    """Write what a request costs where clients send, receive and delete in turn."""
    rows = [
        [
            f"{'batches of ten' if each['batch'] > 1 else 'single messages'}, RF {each['copies']}",
            thousands(each["waiting"]),
            thousands(each["ops_per_s"]),
            f"{each['p50_us'] / 1000:.1f}",
            f"{each['cpu_us']:.1f}",
            *beside_peers(each, SQS_PEERS),
        ]
        for each in results
    ]
    head = ["32 connections, group", "waiting", "ops/s", "p50 ms", "CPU us/op"]
    return table([*head, *(f"ratio to {name}" for name in SQS_PEERS)], rows)


def s3_table(results: list[dict[str, Any]]) -> str:
    rows = [
        [
            f"{each['method']} of {each['size']}, RF {each['copies']}",
            f"{each['cpu_us']:.0f} a {each['unit']}",
            *beside_peers(each, S3_PEERS),
        ]
        for each in results
    ]
    return table(["group", "CPU us", *(f"ratio to {name}" for name in S3_PEERS)], rows)


def idle_table(results: list[dict[str, Any]]) -> str:
    rows = [[str(each["polls"]), f"{each['cpu_ms_per_s']:.1f}"] for each in results]
    return table(["long polls", "CPU ms a second, three nodes"], rows)


def tables_table(results: list[dict[str, Any]]) -> str:
    rows = [
        [
            f"{each['protocol']}, RF {each['nodes']}",
            f"{each['few_cpu_s']:.2f}",
            f"{each['many_cpu_s']:.2f}",
            f"{each['resident_mb']:.0f}",
        ]
        for each in results
    ]
    return table(["ring", "CPU s for 100", "CPU s for 1,000", "MB a node, a row in each"], rows)


def rest_table(results: list[dict[str, Any]]) -> str:
    rows = [[str(each["nodes"]), f"{each['core_percent']:.1f}"] for each in results]
    return table(["nodes", "% of a core, all nodes"], rows)


def files_table(results: list[dict[str, Any]]) -> str:
    rows = [
        [f"RF {each['nodes']}{release}", f"{of['cpu_us']:.0f}", f"{of['resident_mb']:.0f}"]
        for each in results
        for release, of in (("", each), (", earlier release", each["peer"]))
        if of
    ]
    return table(["ring", "GET, CPU us a MiB", "MB a node after the upload"], rows)


def functions_table(results: list[dict[str, Any]]) -> str:
    rows = [
        [
            f"{each['source']}, RF {each['copies']}",
            f"{each['p50_ms']:.1f}",
            f"{each['p99_ms']:.1f}",
        ]
        for each in results
    ]
    return table(["one write at a time, group", "p50 ms", "p99 ms"], rows)


def collection_table(loads: list[dict[str, Any]]) -> str:
    """Write what commands on collections cost beside redis-server, as the collections grow."""
    rows = [
        [
            ring_name(load),
            load["operation"],
            thousands(load["elements"]),
            thousands(load["ops_per_s"]),
            f"{load['p50_us'] / 1000:.1f}",
            f"{load['cpu_us']:.1f}",
            f"{load['peer']['cpu_us']:.1f}" if load["peer"] else "-",
            f"{load['peer']['cpu_us'] / load['cpu_us']:.2f}" if load["peer"] else "-",
        ]
        for load in loads
    ]
    head = ["ring", "operation", "elements", "ops/s", "p50 ms", "CPU us/op"]
    return table([*head, "redis-server, everysec", "ratio"], rows)


def applications_table(results: list[dict[str, Any]]) -> str:
    rows = [[each["what"], *_by_server(each, float)] for each in results]
    return table(["CPU us", "workers or clients", *APPLICATION_SERVERS.values()], rows)


def five_nodes_table(results: list[dict[str, Any]]) -> str:
    def count(result: dict[str, Any], name: str) -> str:
        return f"**{result[name]:.2f}**" if name in result["doubled"] else f"{result[name]:.2f}"

    rows = [
        [
            it["what"],
            it["ring"],
            count(it, "entries"),
            count(it, "messages"),
            thousands(it["cpu_us"]),
        ]
        for it in results
    ]
    head = ["RF 3, 15 workers or clients", "nodes", "log entries", "messages", "CPU us"]
    return f"{table(head, rows)}\n\nA bold count is more than twice that of three nodes."


def queues_table(results: list[dict[str, Any]]) -> str:
    """Write how many jobs each second of the servers' CPU serves, to two digits."""
    rows = [
        [QUEUES[each["what"]], *_by_server(each, _jobs_per_cpu_s)]
        for each in results
        if each["what"] in QUEUES
    ]
    return table(
        ["Jobs a second for each core", "workers", *APPLICATION_SERVERS.values()], rows
    )


def _jobs_per_cpu_s(cpu_us: float) -> float:
    return float(f"{1e6 / cpu_us:.2g}")


def _by_server(result: dict[str, Any], figure: Callable[[float], float]) -> list[str]:
    cells = (
        thousands(figure(result[it])) if it in result else "-" for it in APPLICATION_SERVERS
    )
    return [str(result["workers"]), *cells]


def pipelines_table(results: list[dict[str, Any]]) -> str:
    """Write what pipelines cost as transactions."""
    head = ["RF 3, 32 clients", "a second", "CPU us"]
    rows = [
        [each["what"], thousands(each["ops_per_s"]), thousands(each["cpu_us"])]
        for each in results
    ]
    return table(head, rows)


def pops_table(stages: list[dict[str, Any]]) -> str:
    """Write what a push and a pop cost together, as ever more have passed."""
    kinds: dict[str, list[str]] = {}
    for each in stages:
        kinds.setdefault(each["kind"], []).append(f"{each['cpu_us']:.0f}")
    popped = dict.fromkeys(thousands(each["popped"]) for each in stages)
    rows = [[kind, *figures] for kind, figures in kinds.items()]
    return table(["RF 3, pipelined: CPU us a pair, up to", *popped], rows)


def wide_table(results: list[dict[str, Any]]) -> str:
    """Write what each element of a wide request costs, and the longest turn of a node's loop."""
    rows = [
        [
            each["what"],
            thousands(each["elements"]),
            *(f"{each[ring]['cpu_us']:,.1f}" for ring in ("one", "three")),
            f"{peer['name']}: {peer['cpu_us']:,.1f}" if (peer := each["peer"]) else "-",
            f"{max(each[ring]['hold_ms'] for ring in ('one', 'three')):.0f}",
        ]
        for each in results
    ]
    head = [
        "CPU us an element",
        "elements",
        "one node",
        "three nodes",
        "peer",
        "longest hold, ms",
    ]
    return table(head, rows)


def flood_name(row: dict[str, Any]) -> str:
    name = f"{row['what']}: {row['connections']:,} x {row['depth']}"
    return name + ", giving up" * row["gives_up"] + ", busy machine" * bool(row["busy_loops"])


def flood_table(floods: list[dict[str, Any]]) -> str:
    """Write what the ring acknowledged under each flood, and what quiet clients met."""
    head = ["connections x depth", "writes a CPU s", "ratio to saturation", "cores", "refused"]
    head += ["in doubt", "elections"]
    forms = "{per_cpu_s:,.0f} {share:.0%} {cores:.1f} {refused:.0%} {in_doubt:.1%} {elections}"
    forms += " {peak_mib:.0f} {quiet_served:.0%} {quiet_p99_ms:.0f}"
    rows = [[flood_name(each), *forms.format_map(each).split()] for each in floods]
    return table([*head, "peak MiB", "quiet, in 5 s", "quiet p99 ms"], rows)


def flat_table(sizes: list[dict[str, Any]]) -> str:
    """Write what an operation costs as the number of keys grows."""
    head = ["keys", "SET CPU us/op", "SET p99 ms", "GET CPU us/op", "GET p99 ms", "resident MB"]
    rows = [
        [
            thousands(size["keys"]),
            f"{size['SET']['cpu_us']:.1f}",
            f"{size['SET']['p99_us'] / 1000:.1f}",
            f"{size['GET']['cpu_us']:.1f}",
            f"{size['GET']['p99_us'] / 1000:.1f}",
            f"{size['resident_mb']:.0f}",
        ]
        for size in sizes
    ]
    return table(head, rows)


def set_table(sizes: list[dict[str, Any]]) -> str:
    """Write what adding an element costs as CQL's sets grow."""
    head = ["sets filled up to", *(thousands(size["elements"]) for size in sizes)]
    return table(head, [["CPU us an element", *(f"{size['cpu_us']:.1f}" for size in sizes)]])


def scaling_table(results: list[dict[str, Any]]) -> str:
    """Write what each load costs as the ring grows, in a table for each layout of tokens."""
    tables = []
    for layout in dict.fromkeys(each["layout"] for each in results):
        own = [each for each in results if each["layout"] == layout]
        rows = [
            [
                load,
                *(f"{each['lines']:,.0f} ({each['messages']:.1f})" for each in sizes),
                f"{sizes[-1]['lines'] / sizes[0]['lines']:.2f}",
            ]
            for load, sizes in by_load(own).items()
        ]
        nodes = list(dict.fromkeys(each["nodes"] for each in own))
        head = [f"{layout}: lines (messages)", *(f"{count} nodes" for count in nodes)]
        tables.append(table([*head, f"lines, {nodes[-1]} to {nodes[0]}"], rows))
    return "\n\n".join(tables)


def by_load(results: Iterable[dict[str, Any]]) -> dict[str, list[dict[str, Any]]]:
    loads: dict[str, list[dict[str, Any]]] = {}
    for each in results:
        loads.setdefault(each["load"], []).append(each)
    return loads


def counted_table(results: list[dict[str, Any]]) -> str:
    """Write the work that each request costs, with that of release 0.3 in parentheses."""
    forms = {"lines": ",.0f", "messages": ".2f", "entries": ".2f", "fsyncs": ".2f"}
    rows = []
    for each in results:
        peer = each["peer"]
        cells = [
            f"{each[name]:{form}}" + (f" ({peer[name]:{form}})" if peer else "")
            for name, form in forms.items()
        ]
        share = f"{100 * each['lines'] / peer['lines']:.0f} %" if peer else "-"
        rows.append([each["load"], *cells, share])
    return table(["a request (in release 0.3)", *forms, "lines, to release 0.3"], rows)


def start_table(starts: list[dict[str, Any]]) -> str:
    """Write how long starts took and what fresh nodes hold."""
    kinds: dict[str, list[dict[str, Any]]] = {}
    for each in starts:
        kinds.setdefault(each["what"], []).append(each)
    rows = []
    for what, kind in kinds.items():
        times = [start["seconds"] for start in kind]
        rows.append(
            [
                what,
                f"{median(times):.2f} s",
                f"{min(times):.2f} to {max(times):.2f} s, {len(times)} starts",
                f"{max(start['resident_mb'] for start in kind):.0f}",
            ]
        )
    return table(["what", "median", "range", "resident MB, the largest"], rows)


TABLES: dict[str, tuple[str, Callable[[list[dict[str, Any]]], str]]] = {
    "counted": ("Counted work", counted_table),
    "scaling": ("Counted work by the size of the ring", scaling_table),
    "redis": ("SET and GET by durability and pipelining, on 20,000 keys", load_table),
    "cql": (
        "CQL",
        lambda loads: load_table(loads, "Cassandra", CQL_WORDS),
    ),
    "distance": ("Writes between distant nodes", distance_table),
    "conditional": ("Conditional writes", conditional_table),
    "indexes": ("Indexes", index_table),
    "views": ("Materialized views", index_table),
    "vectors": ("Vector search", index_table),
    "collections": ("Lists, hashes, sorted sets and streams", collection_table),
    "applications": ("Applications", applications_table),
    "five-nodes": ("Three nodes and five", five_nodes_table),
    "pipelines": ("Pipelines in MULTI on several hash tags", pipelines_table),
    "pops": ("Pushes and pops while a node is dead", pops_table),
    "sizes": ("From a thousand keys on", flat_table),
    "sets": ("Adding to CQL's sets", set_table),
    "dynamodb": ("DynamoDB", dynamodb_table),
    "dynamodb-sizes": ("DynamoDB from a thousand items on", dynamodb_table),
    "kafka": ("Kafka's protocol", kafka_table),
    "kafka-clients": ("Kafka's protocol with a real client", kafka_client_table),
    "kafka-starts": ("The first record of Kafka's protocol", kafka_start_table),
    "s3": ("S3: objects", s3_table),
    "wide": ("Wide requests", wide_table),
    "sqs": ("SQS: send, receive and delete", sqs_table),
    "sqs-idle": ("SQS: idle long polls", idle_table),
    "floods": ("Floods", flood_table),
    "functions": ("From sending a write to the call of a warm function", functions_table),
    "tables": ("Creating tables", tables_table),
    "rest": ("A ring at rest", rest_table),
    "files": ("A file of 100 MiB over HTTP", files_table),
    "starts": ("Start and memory", start_table),
}
"""The title of each part, and what writes its table."""


def made(where: dict[str, Any]) -> str:
    """Tell on what a part was measured, and where."""
    commit = where["commit"] + (" with changes" if where["changed"] else "")
    return (
        f"Measured on release {where['release']} (commit {commit}), {where['at'][:10]}, with "
        f"CPython {where['python']} on {where['cpus']} CPUs of {where['processor']}."
    )


def tables(run: dict[str, Any]) -> str:
    """Write the tables of all parts; each with the release and the machine that it measured."""
    found: list[str] = []
    for part, (title, write) in TABLES.items():
        if part in run:
            found += [f"### {title}", made(run["made"][part]), write(run[part])]
    return "\n\n".join(found)


def write_page(run: dict[str, Any]) -> None:
    """Put the summaries and the tables of a run into their pages, each between its two marks."""
    if "peers" in run:
        turns = len(run["peers"][0]["turns"]["cpu_us"])
        caption = f"Medians of {turns} turns, and their range. {made(run['made']['peers'])}"
        summary = f"{summary_table(run['peers'])}\n\n{caption}"
        _replace_part(SUMMARY_PAGE, SUMMARY_BEGIN, summary, SUMMARY_END)
        headline = [headline_table(run["peers"]), caption]
        if "applications" in run:
            headline.append(headline_queues_table(run["applications"]))
            if (setting := made(run["made"]["applications"])) not in caption:
                headline.append(setting)
        _replace_part(HEADLINE_PAGE, SUMMARY_BEGIN, "\n\n".join(headline), SUMMARY_END)
    if "applications" in run:
        summary = f"{queues_table(run['applications'])}\n\n{made(run['made']['applications'])}"
        _replace_part(QUEUES_PAGE, SUMMARY_BEGIN, summary, SUMMARY_END)
    _replace_part(PAGE, BEGIN, tables(run), END)


def _replace_part(page: Path, begin: str, part: str, end: str) -> None:
    before, rest = page.read_text("utf-8").split(begin, 1)
    page.write_text(f"{before}{begin}\n\n{part}\n\n{end}{rest.split(end, 1)[1]}", "utf-8")
