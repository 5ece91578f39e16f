"""Applications of CQL."""

import re
from functools import partial

from tests.simulation.liveness.clients import Cql
from tests.simulation.liveness.ledger import POLL, PROMPT, SCHEMA_WAIT


async def sessions(run):
    """Rows leave a table, its index and its view on time; conditions meet expiring cells."""
    cql, is_serial, written = Cql(run), run.random.random() < 0.5, set()
    copies = f"'class': 'SimpleStrategy', 'replication_factor': {min(3, run.stage.plan.nodes)}"
    sources = {"table": "k.t WHERE p=0", "index": "k.t WHERE i=1", "view": "k.v WHERE i=1"}
    for text in (
        f"KEYSPACE k WITH replication = {{{copies}}}",
        "TABLE k.t (p int, c text, i int, m map<text, int>, PRIMARY KEY (p, c))"
        + " WITH serial = true" * is_serial,
        "INDEX ON k.t (i)",
        "MATERIALIZED VIEW k.v AS SELECT p, c, i FROM k.t WHERE i IS NOT NULL "
        "AND p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (i, p, c)",
    ):
        await cql(f"CREATE {text}", SCHEMA_WAIT)
    await run.sleep(500)

    async def gone(reader, source):
        return set(written) - set(re.findall(r"\w+", await reader(f"SELECT c FROM {source}")))

    async def act(name, life):
        writer, ttl = Cql(run), f"USING TTL {life // 1_000}"
        with run.causes(f"TTL in CQL's {kind}", name, life // 1_000 * 1_000, POLL + PROMPT):
            await writer(f"INSERT INTO k.t (p, c, i) VALUES (0, '{name}', 1) {ttl}")
        written.add(name)
        await writer(f"UPDATE k.t {ttl} SET m['{name}'] = 1 WHERE p=1 AND c=''")

    async def decide():
        await cql("INSERT INTO k.t (p, c, i) VALUES (2, '', 2) IF NOT EXISTS USING TTL 1")
        await cql("UPDATE k.t SET i = 3 WHERE p=1 AND c='' IF m['x'] = null")

    kind = run.random.choice(list(sources))
    run.poll(f"TTL in CQL's {kind}", partial(gone, Cql(run), sources[kind]))
    run.forever(decide, 700)
    await run.arrivals(act, 200, old=20)


APPS = (sessions,)
