"""What real clients do shows in /metrics, /stats and /requests of a ring of three."""

from itertools import count

import pytest
import redis
from cassandra import ConsistencyLevel
from cassandra.query import SimpleStatement
from prometheus_client.parser import text_string_to_metric_families

from anel.data import row
from anel.data.mutation import ROW, one_row, prefix_of
from anel.data.token import murmur3_token
from anel.testing import cluster
from anel.testing.cql import cql_session
from tests.kit import aws
from tests.kit.http import HttpClient
from tests.process.kit.waiting import wait_until


@pytest.fixture(scope="module")
def ring(long_node_timeouts):
    with cluster(3, store="memory") as ring:
        yield ring


@pytest.fixture(scope="module")
def cql(ring):
    ring.create_keyspace("k")
    with cql_session(ring, "k") as session:
        session.execute("CREATE TABLE t (p text PRIMARY KEY, v int)")
        yield session


def redis_at(node, **options):
    return redis.Redis(*node.address("resp"), **options)


def run_cql(cql, node, text, level=ConsistencyLevel.QUORUM):
    host = next(h for h in cql.hosts if h.endpoint.port == node.address("cql")[1])
    return cql.execute(SimpleStatement(text, consistency_level=level), host=host)


def steps_of(http, act, target, *labels):
    """Trace what `act` does; wait until the trace has all these labels, and return its steps."""

    def traced():
        before = {each["id"] for each in http.get("/requests")["requests"]}
        act()
        found = [each for each in http.get("/requests")["requests"] if each["id"] not in before]
        return next((each for each in found if target in each["target"]), None)

    request = wait_until(traced)

    steps = []

    def complete():
        steps[:] = http.get("/requests", id=request["id"])["steps"]
        have = [step["label"].partition(" (entry")[0] for step in steps]
        return all(have.count(label) >= labels.count(label) for label in labels) and steps

    try:
        return wait_until(complete, within_ms=30_000)
    except AssertionError:
        pytest.fail(f"not all of {labels} in {steps}")


def arrows(steps, label):
    return sorted((s["from"], s["to"]) for s in steps if s["label"].startswith(label))


def test_a_write_is_traced_through_the_leader_to_both_followers(ring) -> None:
    http, ids = HttpClient(ring.nodes[0]), [node.id.hex() for node in ring.nodes]
    forwarded = 0
    for node in ring.nodes:
        with redis_at(node) as client:
            client.set("warm", 1)
            steps = steps_of(
                http, lambda c=client: c.set("hot", 1), "hot", "Ack (on disk)", "Ack (on disk)"
            )
        leader = arrows(steps, "AppendEntries")[-1][0]
        assert set(arrows(steps, "AppendEntries")) == {(leader, i) for i in ids if i != leader}
        assert arrows(steps, "Append entry") == [(leader, leader)]
        assert (steps[0]["from"], steps[0]["to"], steps[0]["label"]) == (
            "client",
            node.id.hex(),
            "SET",
        )
        if leader != node.id.hex():
            forwarded += 1
            assert (node.id.hex(), leader) in arrows(steps, "Forward to the leader")
            assert arrows(steps, "Result") == [(leader, node.id.hex())]
        for step in steps:
            assert (
                None in (times := (step["sent_us"], step["received_us"]))
                or times[0] <= times[1]
            )
    assert forwarded


def test_a_read_shows_how_it_was_confirmed_and_no_step_of_the_writes_beside_it(ring) -> None:
    http = HttpClient(ring.nodes[2])

    def labels_at(node):
        with redis_at(node) as client, client.pipeline(transaction=False) as pipeline:

            def act():
                # Without the pings, the read would share the writes' program.
                pipeline.set("{a}1", next(values)).ping().get("{a}read").ping()
                pipeline.set("{a}2", 1).execute()

            return {
                step["label"].partition(" (e")[0] for step in steps_of(http, act, "{a}read")
            }

    values, seen = count(), set()

    def has_seen_a_leader_and_a_follower():
        seen.update(*map(labels_at, ring.nodes))
        assert not any(label.startswith("Append") for label in seen)
        return seen >= {"Heartbeat (ReadIndex)", "Ask for the read index", "Read index"}

    wait_until(has_seen_a_leader_and_a_follower, within_ms=60_000)


def test_each_command_of_a_pipeline_shows_the_steps_of_their_program(ring) -> None:
    with redis_at(ring.nodes[0]) as client, client.pipeline(transaction=False) as pipeline:

        def act():
            pipeline.incr("first").incr("second").execute()

        steps_of(HttpClient(ring.nodes[0]), act, "second", "AppendEntries")


def test_a_dynamodb_call_is_traced_through_its_flow(ring) -> None:
    client = aws.connect(ring.nodes[0].url("aws"))
    table = aws.create_table(client)
    steps = steps_of(
        HttpClient(ring.nodes[1]),
        lambda: client.put_item(TableName=table, Item={"p": {"S": "x"}}),
        table,
        "AppendEntries",
    )
    client.close()
    assert steps[0]["label"] == "PutItem"


def test_a_write_to_a_dead_replica_leaves_a_hint(ring, cql) -> None:
    first, second, last = ring.nodes
    http, insert = HttpClient(first), "INSERT INTO t (p, v) VALUES ('missed', 1)"
    last.kill()
    try:
        wait_until(lambda: "dead" in [each["state"] for each in http.get("/status")["nodes"]])
        steps = steps_of(http, lambda: run_cql(cql, first, insert), insert, "Write and fsync")
    finally:
        last.start()
        ring.heal()
    assert [step["label"] for step in steps if step["kind"] == "hint"] == [
        "Store a hint for node 2"
    ]
    assert arrows(steps, "Ack") == [(second.id.hex(), first.id.hex())]


def test_a_read_of_differing_replicas_repairs_them(ring, cql) -> None:
    first, *others = ring.nodes
    node = first.server.node

    def act():
        prefix = prefix_of(node.schema.table("k", "t").id, murmur3_token(b"stale"), b"stale")
        stamp = node.clock.now()
        cells = row.encode([row.liveness(stamp)])
        node.store.apply(one_row(stamp, prefix, ROW, cells), False)

    def read():
        ring.call(act)
        run_cql(cql, first, "SELECT * FROM t WHERE p = 'stale'", ConsistencyLevel.ALL)

    steps = steps_of(HttpClient(first), read, "'stale'", "Read repair", "Read repair")
    assert arrows(steps, "Read repair") == sorted(
        (first.id.hex(), each.id.hex()) for each in others
    )


def test_every_protocol_has_a_histogram_and_a_ring_wide_rate(ring, cql) -> None:
    node = ring.nodes[0]
    http = HttpClient(node)

    def metrics():
        families = text_string_to_metric_families(http.send("GET", "/metrics")[1].decode())
        samples = (sample for family in families for sample in family.samples)
        return {(each.name, *each.labels.values()): each.value for each in samples}

    before = metrics()
    with redis_at(node) as client, pytest.raises(redis.ResponseError):
        client.set("text", "x"), client.incr("text")
    run_cql(cql, node, "SELECT * FROM t WHERE p = 'x'")
    aws.connect(node.url("aws")).list_tables()
    assert http.send("PUT", "/kv/b/k", b"1")[0] == 204
    http.get("/stats"), http.get("/requests"), http.get("/status")
    grown = {key: value - before[key] for key, value in metrics().items() if key in before}
    for door in ("resp", "cql", "aws", "http"):
        count = grown["anel_client_request_duration_seconds_count", door]
        assert 1 <= count == grown["anel_client_request_duration_seconds_bucket", door, "+Inf"]
        assert grown["anel_client_request_duration_seconds_sum", door] > 0
    assert grown["anel_client_requests_total", "http"] == 1
    assert grown["anel_client_errors_total", "resp"] >= 1

    def protocols_seen_elsewhere():
        protocols = HttpClient(ring.nodes[1]).get("/stats")["protocols"]
        return {each["door"] for each in protocols if any(each["rate"]) and any(each["p99_ms"])}

    wait_until(lambda: protocols_seen_elsewhere() >= {"resp", "cql", "aws", "http"})


def test_the_slow_log_and_the_list_of_slowest_requests_are_the_same_data(ring) -> None:
    with redis_at(ring.nodes[0]) as client:
        client.config_set("slowlog-log-slower-than", 0)
        client.eval("for i = 1, 2e6 do end", 1, "slow one")
        entry = next(each for each in client.slowlog_get(10) if b"slow one" in each["command"])
        client.config_set("slowlog-log-slower-than", 10_000)
    slowest = HttpClient(ring.nodes[1]).get("/requests", kind="slowest")["requests"]
    listed = next(each for each in slowest if each["target"] == "slow one")
    assert (listed["operation"], listed["duration_us"]) == ("EVAL", entry["duration"])


def test_bad_parameters_are_refused(ring) -> None:
    http = HttpClient(ring.nodes[0])
    assert http.send("GET", "/stats", window="weeks")[0] == 400
    assert http.send("GET", "/requests", id="gone")[0] == 404
    assert http.send("POST", "/requests", b"{}")[0] == 405


def test_a_role_sees_only_requests_on_what_it_may_read() -> None:
    with cluster(2, store="memory", roles={"root": "secret"}) as ring:
        root, ana = (
            HttpClient(ring.nodes[0], ("root", "secret")),
            HttpClient(ring.nodes[0], ("ana", "pw")),
        )
        with redis_at(ring.nodes[1], username="root", password="secret") as client:

            def targets():
                root.get("/requests")
                client.execute_command("ACL SETUSER ana on >pw ~public:* +get")
                client.set("public:1", 1), client.set("private:1", 1)
                return {each["target"]: each for each in root.get("/requests")["requests"]}

            seen = wait_until(
                lambda: (found := targets()).keys() >= {"public:1", "private:1"} and found
            )
        wait_until(lambda: ana.send("GET", "/requests")[0] == 200)
        for kind in ("recent", "slowest"):
            assert {each["target"] for each in ana.get("/requests", kind=kind)["requests"]} == {
                "public:1"
            }
            assert b"pw" not in root.send("GET", "/requests", kind=kind)[1]
        assert ana.send("GET", "/requests", id=seen["private:1"]["id"])[0] == 404
        assert ana.send("GET", "/requests", id=seen["public:1"]["id"])[0] == 200
        assert HttpClient(ring.nodes[0]).send("GET", "/requests")[0] == 401
