"""What reads by an index cost, and what an index or a view adds to a write, beside a Cassandra.

One node each. Ten rows of a table share each indexed value; a write gives a row another one.
"""

import argparse
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from bench.cql_load import GROUPED, create
from bench.load import Workload
from bench.measuring import generate
from bench.parts import in_turns
from bench.servers import cassandra, ring

WRITTEN = 20_000  # Keys that writes go to: both tables have these.


def indexes(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure reads of 10**sizes rows by index and by key, then writes with and without one."""
    with ring(folder, 1, replication=1, durability="periodic") as node:
        servers = [replace(node, addresses=node.cql)]
        peer = cassandra()
        servers += [replace(peer, addresses=peer.cql)] if peer else []
        rows = 10**options.sizes
        work = Workload([], "FILL", options.seconds, 64, 1, rows, protocol="cql")
        filling = replace(work, connections=32, pipeline=16)
        plain, people, _ = GROUPED
        for server in servers:
            create(server.addresses[0], 1, (plain, people))
            full = replace(filling, addresses=server.addresses)
            generate(replace(full, table=people))
            generate(replace(full, table=plain, keys=WRITTEN))
        writing = replace(work, operation="SET", keys=min(rows, WRITTEN))
        works = {
            "ten rows by index": replace(work, operation="FIND", table=people),
            "one row by key": replace(work, operation="GET", table=people),
            "write, no index": replace(writing, table=plain),
            "write, its index changes": replace(writing, table=people),
        }
        for what, each in works.items():
            found = in_turns(servers, each, options.rounds)
            yield {"what": what, "rows": rows, **found[0], "peer": found[1] if peer else None}


def views(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure writes that move a row within a materialized view."""
    with ring(folder, 1, replication=1, durability="periodic") as node:
        servers = [replace(each, addresses=each.cql) for each in (node, cassandra()) if each]
        work = Workload(
            [], "SET", options.seconds, 64, 1, WRITTEN, protocol="cql", table="bench.viewed"
        )
        for server in servers:
            create(server.addresses[0], 1, (work.table,))
            generate(replace(work, operation="FILL", addresses=server.addresses))
        ours, *peer = in_turns(servers, work, options.rounds)
        yield {
            "what": "write, its view changes",
            "rows": WRITTEN,
            **ours,
            "peer": peer[0] if peer else None,
        }
