"""With passwords, a node that stays cut off serves no data, and every other node goes on.

`ANEL_STORM_SEEDS=0-199 pytest tests/simulation/test_role_lease.py -k storm` plays more seeds.
"""

import json
from functools import partial
from random import Random

import pytest

from anel.config.settings import Resp
from anel.data.consistency import ConsistencyLevel
from anel.doors.kafka.apis.partitions import READ_AGAIN
from anel.doors.kafka.errors import Code
from anel.limits import CATCH_UP_HOLD_MS_MAX
from anel.node.returning import role_lease
from anel.security.logins import Logins
from anel.security.roles import Roles
from tests.kit.kafka import batch, first_partition, on_partition, request_frame
from tests.simulation.pairs.aws import json_call
from tests.simulation.pairs.scenes.kafka import _APIS
from tests.simulation.return_storm import PASSWORD
from tests.simulation.rights_storm import delay_news_of_roles
from tests.simulation.seeds import seeds
from tests.simulation.tuned_ring import BOOTSTRAPPING, Wire, kafka, tuned_ring

pytestmark = pytest.mark.sim

LEASE_MS = 12_000
EXPIRED_MS = LEASE_MS + 1_100  # The lease is judged once a second.
READ, WRITE = "SELECT v FROM shop.t WHERE k = 1", "INSERT INTO shop.t (k, v) VALUES (1, 1)"
LOADING = b"-LOADING X4: this node has reached no majority for 12 s"

leased_ring = partial(tuned_ring, passwords="required", role_lease_s=LEASE_MS // 1_000)


def serving(ring):
    return [node for node in ring.living() if ring.cql(node, READ).is_done]


def redis(ring, node, role="root"):
    wire = Wire(ring, node, "resp")
    assert wire.ask(f"AUTH {role} {PASSWORD}") == b"+OK\r\n"
    return wire


def broker(ring, node, role="root"):
    wire = Wire(ring, node, "kafka")
    kafka(wire, "SaslHandshake", mechanism="PLAIN")
    kafka(wire, "SaslAuthenticate", token=f"\0{role}\0{PASSWORD}".encode())
    return wire


def sqs(operation, **members):
    url = "http://localhost/000000000000/orders"
    return json_call("sqs", "AmazonSQS", operation, QueueUrl=url, **members)[0]


def test_cql_is_refused_from_the_end_of_the_lease_until_the_cut_ends():
    with leased_ring() as ring:
        assert serving(ring) == [0, 1, 2]
        ring.cut([2])
        ring.run(LEASE_MS - 3_000)
        assert serving(ring) == [0, 1, 2]
        ring.run(4_100)
        assert [ring.cql(2, text).error for text in (READ, WRITE)] == [BOOTSTRAPPING] * 2
        assert ring.cql(2, "SELECT * FROM system.peers").is_done
        assert serving(ring) == [0, 1]
        ring.network.heal()
        ring.insist(2, WRITE)


def test_redis_ends_waits_and_subscriptions_and_still_answers_its_probes():
    with leased_ring() as ring:
        client, waiter, subscriber, queuer = (redis(ring, 2) for _ in range(4))
        subscriber.ask("SUBSCRIBE news")
        waiter.send("XREAD BLOCK 0 STREAMS events $")
        assert queuer.ask("MULTI") + queuer.ask("PUBLISH news 1") == b"+OK\r\n+QUEUED\r\n"
        ring.run(500)
        assert not waiter.heard
        # Before a lost leader ends the wait.
        ring.servers[2].node.roles.set_stale_reason("it is cut off")
        ring.run(5)
        assert waiter.heard.startswith(b"-LOADING")
        assert subscriber.is_closed

        ring.cut([2])
        ring.run(EXPIRED_MS)
        for command in ("GET k", "PUBLISH a b", "SUBSCRIBE a", "MONITOR", "CLIENT TRACKING ON"):
            assert client.ask(command).startswith(LOADING)
        assert queuer.ask("EXEC").startswith(b"-EXECABORT")
        assert redis(ring, 2).ask("PING") == b"+PONG\r\n"
        assert b"redis_version" in client.ask("INFO server")
        ring.network.heal()
        ring.insist(2, READ)
        assert client.ask("SUBSCRIBE a").endswith(b":1\r\n")


def test_redis_lists_no_keys_of_a_slot_and_still_names_the_other_nodes():
    with leased_ring(resp=Resp(consistency="ONE")) as ring:
        client = redis(ring, 2)
        assert client.ask("SET cart 1") == b"+OK\r\n"
        slot = int(client.ask("CLUSTER KEYSLOT cart")[1:])
        ring.run(500)  # The key reaches this replica.
        ring.cut([2])
        ring.run(EXPIRED_MS)
        for command in (f"GETKEYSINSLOT {slot} 10", f"COUNTKEYSINSLOT {slot}"):
            assert client.ask(f"CLUSTER {command}").startswith(LOADING)
        assert client.ask("CLUSTER SLOTS").startswith(b"*")


def listeners(ring, node, role):
    """Return a subscriber, a blocked pop and a client that tracks all keys."""
    subscriber, waiter, tracker = (redis(ring, node, role) for _ in range(3))
    subscriber.ask("SUBSCRIBE news")
    waiter.send("BLPOP jobs 0")
    tracker.ask("HELLO 3")
    tracker.ask("CLIENT TRACKING ON BCAST")
    ring.run(300)
    return subscriber, waiter, tracker


def add_clerk(ring):
    ring.add_role("clerk")
    ring.insist(0, "GRANT ALL ON TABLE redis.data TO clerk")


@pytest.mark.parametrize("role", ["root", "clerk"])
def test_a_suspended_ring_keeps_its_subscribers_waits_and_transactions(role):
    with leased_ring() as ring:
        add_clerk(ring)
        writer, queuer = redis(ring, 1), redis(ring, 0, role)
        subscriber, waiter, tracker = listeners(ring, 0, role)
        assert queuer.ask("MULTI") + queuer.ask("SET k 1") == b"+OK\r\n+QUEUED\r\n"
        for server in ring.servers:
            server.pause()
        ring.run(2 * LEASE_MS)
        writer.send("RPUSH jobs lamp\r\nPUBLISH news lamp\r\nSET cart 1")
        for server in ring.servers:
            server.resume()
        ring.until(lambda: waiter.heard)
        assert b"lamp" in waiter.heard
        ring.until(lambda: b"lamp" in subscriber.heard and b"cart" in tracker.heard)
        assert queuer.ask("EXEC") == b"*1\r\n+OK\r\n"


@pytest.mark.parametrize("outcome", ["confirmed", "dropped", "revoked", "unconfirmed"])
def test_a_woken_node_serves_its_listeners_only_once_their_role_is_confirmed(
    monkeypatch, outcome
):
    with leased_ring() as ring:
        add_clerk(ring)
        writer = redis(ring, 0)
        subscriber, waiter, tracker = listeners(ring, 2, "clerk")
        roles = ring.servers[2].node.roles
        monkeypatch.setattr(role_lease.RoleLease, "_announce", lambda *_, **__: None)
        roles.set_stale_reason("it has slept", is_provisional=True)
        writer.ask("RPUSH jobs lamp")
        writer.ask("PUBLISH news lamp")
        writer.ask("SET cart 1")
        ring.run(500)
        if outcome == "dropped":
            ring.insist(0, "DROP ROLE clerk")
        elif outcome == "revoked":
            ring.insist(0, "REVOKE ALL ON TABLE redis.data FROM clerk")
        assert writer.ask("LLEN jobs") == b":1\r\n"
        roles.set_stale_reason("it is cut off" if outcome == "unconfirmed" else "")
        ring.run(500)
        is_kept = outcome == "confirmed"
        served = [
            b"lamp" in subscriber.heard,
            b"lamp" in waiter.heard,
            b"cart" in tracker.heard,
        ]
        assert served == [is_kept] * 3
        assert subscriber.is_closed is not is_kept
        assert writer.ask("LLEN jobs") == b":%d\r\n" % (not is_kept)


def test_a_role_that_was_dropped_while_its_node_slept_hears_and_pops_nothing():
    with leased_ring() as ring:
        add_clerk(ring)
        writer = redis(ring, 0)
        subscriber, waiter, tracker = listeners(ring, 2, "clerk")
        ring.servers[2].pause()
        ring.run(EXPIRED_MS)
        ring.insist(0, "DROP ROLE IF EXISTS clerk")
        writer.ask("RPUSH jobs lamp")
        writer.ask("PUBLISH news lamp")
        writer.ask("SET cart 1")
        ring.servers[2].resume()
        ring.until(lambda: subscriber.is_closed and tracker.is_closed)
        assert b"lamp" not in subscriber.heard + waiter.heard
        assert b"cart" not in tracker.heard
        assert writer.ask("LLEN jobs") == b":1\r\n"


def learn_late(monkeypatch, ring, node):
    """Make the peers' news about data reach a resumed node 300 ms before their news about roles."""
    server = ring.servers[node]
    roles, schema = server.node.roles, server.node.schema
    for owner, name in ((roles, "take"), (roles, "replace_all"), (schema, "catch_up")):
        monkeypatch.setattr(owner, name, _delayed(server.node.env, getattr(owner, name)))


def _delayed(env, call):
    return lambda *arguments: env.set_timer(300, partial(call, *arguments))


@pytest.mark.parametrize(
    "withdrawal", ["DROP ROLE IF EXISTS clerk", "REVOKE ALL ON ALL KEYSPACES FROM clerk"]
)
def test_waits_at_a_node_that_paused_within_its_lease_go_on_by_the_present_roles(
    monkeypatch, withdrawal
):
    with leased_ring(role_lease_s=60) as ring:
        ring.add_role("clerk")
        ring.insist(0, "GRANT ALL ON ALL KEYSPACES TO clerk")
        writer = redis(ring, 0)
        subscriber, waiter, tracker = listeners(ring, 2, "clerk")
        reader, pipeliner = redis(ring, 2, "clerk"), redis(ring, 2, "clerk")
        reader.send("XREAD BLOCK 0 STREAMS events $")
        pipeliner.send("BLPOP nothing 2\r\nGET cart")
        ring.run(300)
        ring.servers[2].pause()
        ring.run(1_500)
        learn_late(monkeypatch, ring, 2)
        ring.insist(0, withdrawal)
        for command in ("RPUSH jobs", "XADD events * a", "SET cart", "PUBLISH news"):
            writer.ask(f"{command} lamp")
        ring.run(5_000)
        ring.servers[2].resume()
        ring.run(8_000)
        clients = (subscriber, waiter, reader, pipeliner)
        assert [each.heard for each in clients if b"lamp" in each.heard] == []
        assert b"cart" not in tracker.heard
        assert writer.ask("LLEN jobs") == b":1\r\n"


@pytest.mark.parametrize("cause", ["CLIENT PAUSE", "unread replies"])
def test_commands_that_have_not_begun_at_a_paused_node_go_by_the_present_roles(
    monkeypatch, cause
):
    with leased_ring(role_lease_s=60) as ring:
        add_clerk(ring)
        writer, reader, setter = redis(ring, 0), redis(ring, 2, "clerk"), redis(ring, 2)
        server, slow, first = ring.servers[2], [], ""
        if cause == "CLIENT PAUSE":
            writer.ask("CLIENT PAUSE 1000")
        else:
            slow, first = list(server.listeners["resp"]._connections), "BLPOP nothing 0.1\r\n"
        reader.send(f"{first}GET cart")
        setter.send(f"{first}SET mine 1")
        ring.run(50)
        for connection in slow:
            connection.pause_writing()
        ring.run(300)
        server.pause()
        ring.run(1_500)
        learn_late(monkeypatch, ring, 2)
        ring.insist(0, "DROP ROLE IF EXISTS clerk")
        writer.ask("SET cart lamp")
        server.resume()
        for connection in slow:
            connection.resume_writing()
        ring.run(4_000)
        assert b"lamp" not in reader.heard
        assert setter.heard.endswith(b"+OK\r\n")


def test_long_polls_of_kafka_and_sqs_at_a_paused_node_go_on_by_the_present_roles(monkeypatch):
    def sign(logins, _request, _origin, done):
        is_paused_node = logins.roles is ring.servers[2].node.roles
        done(logins.roles.principal("clerk" if is_paused_node else "root"))

    monkeypatch.setattr(Logins, "check_signature", sign)
    with leased_ring(role_lease_s=60) as ring:
        ring.add_role("clerk", is_superuser=True)
        producer, consumer = broker(ring, 0), broker(ring, 2, "clerk")
        sender, receiver = Wire(ring, 0, "aws"), Wire(ring, 2, "aws")
        topic = {"name": "orders", "wanted_partitions": 1, "wanted_replication_factor": -1}
        kafka(producer, "CreateTopics", topics=[topic], timeout_ms=5_000)
        sender.ask(sqs("CreateQueue", QueueName="orders"))
        receiver.send(sqs("ReceiveMessage", WaitTimeSeconds=20))
        topics = on_partition("orders", fetch_offset=0, max_bytes=999)
        fetch = {"min_bytes": 1, "max_bytes": 999, "max_wait_ms": 25_000, "topics": topics}
        consumer.send(request_frame(_APIS["Fetch"], _APIS["Fetch"].usual_version, fetch))
        ring.run(1_000)
        ring.servers[2].pause()
        learn_late(monkeypatch, ring, 2)
        ring.insist(0, "ALTER ROLE clerk WITH SUPERUSER = false")
        sender.ask(sqs("SendMessage", MessageBody="a lamp"))
        topics = on_partition("orders", records=batch(b"a lamp"))
        kafka(producer, "Produce", acks=1, timeout_ms=5_000, topics=topics)
        ring.run(5_000)
        ring.servers[2].resume()
        ring.until(lambda: receiver.is_closed and consumer.is_closed)
        assert receiver.heard + consumer.heard == b""
        assert b"a lamp" in sender.ask(sqs("ReceiveMessage"))  # It has not become invisible.


def test_a_blocked_pop_outlasts_a_pause_during_which_the_schema_changes():
    with leased_ring(role_lease_s=60) as ring:
        writer, waiter = redis(ring, 0), redis(ring, 2)
        waiter.send("BLPOP jobs 0")
        ring.run(500)
        ring.servers[2].pause()
        ring.run(8_000)
        ring.insist(0, "CREATE TABLE shop.other (k int PRIMARY KEY)")
        writer.ask("RPUSH jobs lamp")
        ring.servers[2].resume()
        ring.until(lambda: waiter.heard)
        assert b"lamp" in waiter.heard


def test_a_node_that_wakes_cut_off_distrusts_its_roles_after_a_short_wait():
    with leased_ring() as ring:
        subscriber, waiter, _ = listeners(ring, 2, "root")
        client = redis(ring, 2)
        ring.servers[2].pause()
        ring.cut([2])
        ring.run(EXPIRED_MS)
        client.send("GET k")
        ring.servers[2].resume()
        ring.run(CATCH_UP_HOLD_MS_MAX + 100)
        assert subscriber.is_closed
        assert client.heard.startswith((LOADING, b"-CLUSTERDOWN"))
        assert waiter.is_closed


def revoke_during_pause(ring, door):
    """Pause node 2 once both roles have requests in flight, and take the clerk's rights."""
    server = ring.servers[2]
    ring.until(lambda: len(list(server.listeners[door].unanswered())) == 2)
    server.pause()
    ring.run(1_100)
    ring.insist(0, "REVOKE ALL ON ALL KEYSPACES FROM clerk")
    delay_news_of_roles(server.node, 300)


def add_clerk_and_auditor(ring):
    for role in ("clerk", "auditor"):
        ring.add_role(role)
        ring.insist(0, f"GRANT ALL ON ALL KEYSPACES TO {role}")
    ring.run(500)


@pytest.mark.parametrize("ahead", ["GET other", "SET a 1\r\nSET b 1"], ids=["read", "stretch"])
def test_a_queued_command_copies_nothing_by_the_rights_from_before_a_pause(ahead):
    with leased_ring(role_lease_s=60) as ring:
        add_clerk_and_auditor(ring)
        root, clients = redis(ring, 0), {}
        assert root.ask("SET {cart} an-apple") == b"+OK\r\n"
        for role in ("clerk", "auditor"):
            clients[role] = redis(ring, 2, role)
            assert b"an-apple" in clients[role].ask("GET {cart}")
        for role, client in clients.items():
            client.send(f"{ahead}\r\nSELECT 0\r\nCOPY {{cart}} {{cart}}{role}")
        revoke_during_pause(ring, "resp")
        assert root.ask("SET {cart} the-lamp") == b"+OK\r\n"
        ring.servers[2].resume()
        ring.run(6_000)
        assert root.ask("GET {cart}clerk") == b"$-1\r\n"
        assert clients["auditor"].heard.endswith(b":1\r\n")
        assert b"the-lamp" in root.ask("GET {cart}auditor")


def test_a_queued_batch_is_not_produced_by_the_rights_from_before_a_pause():
    def frame(name, **request):
        return request_frame(_APIS[name], _APIS[name].usual_version, request)

    def produce(value):
        topics = on_partition("orders", records=batch(value.encode()))
        return frame("Produce", acks=1, timeout_ms=5_000, topics=topics)

    with leased_ring(role_lease_s=60) as ring:
        add_clerk_and_auditor(ring)
        root = broker(ring, 0)
        topic = {"name": "orders", "wanted_partitions": 1, "wanted_replication_factor": -1}
        kafka(root, "CreateTopics", topics=[topic], timeout_ms=5_000)
        clients = {role: broker(ring, 2, role) for role in ("clerk", "auditor")}
        for client in clients.values():
            client.ask(produce("first"))
        ring.run(500)
        ahead = frame("ListOffsets", topics=on_partition("orders", wanted_timestamp=-1))
        for role, client in clients.items():
            client.send(ahead + produce(f"by the {role}"))
        revoke_during_pause(ring, "kafka")
        ring.servers[2].resume()
        ring.run(6_000)
        topics = on_partition("orders", fetch_offset=0, max_bytes=9_999)
        records = root.ask(frame("Fetch", min_bytes=1, max_bytes=9_999, topics=topics))
        assert b"by the auditor" in records
        assert b"by the clerk" not in records


def test_a_node_that_stalls_again_and_again_answers_a_role_without_the_log():
    with leased_ring(role_lease_s=60) as ring:
        server, client = ring.servers[2], redis(ring, 2)
        server.node.schema.catch_up = lambda _: None
        client.send("PING")
        # The request waits through four further stalls, and so does its reply.
        for _ in range(10):
            server.pause()
            ring.run(1_100)
            server.resume()
            ring.run(100)
        assert client.heard == b"+PONG\r\n"


def test_cql_quotes_no_statements_after_its_lease_expired():
    tables = ("system_traces.sessions", "system_traces.events", "system.prepared_statements")
    with leased_ring() as ring:
        assert all(ring.cql(2, f"SELECT * FROM {table}").is_done for table in tables)
        ring.cut([2])
        ring.run(EXPIRED_MS)
        for table in tables:
            assert ring.cql(2, f"SELECT * FROM {table}").error == BOOTSTRAPPING


def test_http_refuses_data_and_says_so_in_its_status():
    with leased_ring() as ring:
        ring.cut([2])
        ring.run(EXPIRED_MS)
        for path in ("/kv/carts/1?r=1", "/files/a", "/data", "/why?key=k", "/functions/logs"):
            response = ring.http(2, path)
            assert response.startswith(b"HTTP/1.1 503")
            assert b"role_lease_s" in response
        for path in ("/healthz", "/livez", "/readyz", "/metrics", "/ring", "/keyspaces"):
            assert ring.http(2, path).startswith(b"HTTP/1.1 200")
        wire = Wire(ring, 2, "http")
        assert wire.ask("GET /readyz?quorum HTTP/1.1\r\nHost: localhost\r\n")[9:12] == b"503"
        status = ring.servers[2].node.health.verdict()
        assert "refuses requests for data" in json.dumps([it.text for it in status.findings])


@pytest.fixture
def signed_as_root(monkeypatch):
    def sign_as_root(logins, _request, _origin, done):
        done(logins.roles.principal("root"))

    monkeypatch.setattr(Logins, "check_signature", sign_as_root)


def test_aws_is_refused_with_a_status_that_sdks_retry(signed_as_root):
    request = json_call("dynamodb", "DynamoDB_20120810", "GetItem", TableName="carts")[0]
    with leased_ring() as ring:
        ring.cut([2])
        ring.run(EXPIRED_MS)
        response = Wire(ring, 2, "aws").ask(request)
        assert response.startswith(b"HTTP/1.1 500")
        assert b"role_lease_s" in response


def test_kafka_is_refused_with_a_code_that_clients_retry_and_names_the_other_brokers():
    with leased_ring() as ring:
        wire = broker(ring, 2)
        ring.run(3_000)  # Gossip spreads the brokers.
        ring.cut([2])
        ring.run(EXPIRED_MS)
        assert len(kafka(wire, "Metadata", topics=[])["brokers"]) == 3
        topics = on_partition("orders", records=batch(b"a"))
        answer = first_partition(kafka(wire, "Produce", acks=1, timeout_ms=500, topics=topics))
        assert answer["error_code"] in (Code.NOT_LEADER_OR_FOLLOWER, Code.REQUEST_TIMED_OUT)
        assert "role_lease_s" in answer["error_message"]


def test_long_polls_of_kafka_and_sqs_return_nothing_that_was_written_after_its_lease_expired(
    monkeypatch, signed_as_root
):
    with leased_ring() as ring:
        producer, consumer = broker(ring, 0), broker(ring, 2)
        sender, receiver = Wire(ring, 0, "aws"), Wire(ring, 2, "aws")
        topic = {"name": "orders", "wanted_partitions": 1, "wanted_replication_factor": -1}
        kafka(producer, "CreateTopics", topics=[topic], timeout_ms=5_000)
        sender.ask(sqs("CreateQueue", QueueName="orders"))
        receiver.send(sqs("ReceiveMessage", WaitTimeSeconds=20))
        ring.run(500)

        def write_after_expiry():
            monkeypatch.setattr(role_lease.RoleLease, "_announce", lambda *_, **__: None)
            ring.servers[2].node.roles.set_stale_reason("it is cut off")
            sender.send(sqs("SendMessage", MessageBody="a lamp"))
            topics = on_partition("orders", records=batch(b"a lamp"))
            api, produce = _APIS["Produce"], {"acks": 1, "timeout_ms": 500, "topics": topics}
            producer.send(request_frame(api, api.usual_version, produce))

        ring.loop.call_later(0.5, write_after_expiry)
        topics = on_partition("orders", fetch_offset=0, max_bytes=999)
        sizes = {"min_bytes": 1, "max_bytes": 999, "max_wait_ms": 9_000}
        fetched = first_partition(kafka(consumer, "Fetch", topics=topics, **sizes))
        assert (fetched["error_code"], fetched["records"]) == (READ_AGAIN, b"")
        ring.until(lambda: receiver.heard)
        assert b"it is cut off" in receiver.heard


@pytest.mark.parametrize(
    "settings",
    [
        {"role_lease_s": 0},
        {"passwords": "off"},
        {"passwords": "optional"},
        {"insecure_open_ports": ["cql"]},
    ],
    ids=str,
)
def test_nothing_expires_without_a_lease_or_for_clients_without_a_role(settings):
    with leased_ring(**settings) as ring:
        ring.cut([2])
        ring.run(EXPIRED_MS)
        assert serving(ring) == [0, 1, 2]


def test_an_isolated_datacenter_serves_while_most_of_it_is_together():
    with leased_ring("aaaabbb") as ring:
        voters = ring.servers[0].node.log.position.configuration.nodes
        ids = [server.node.settings.node for server in ring.servers]
        sites = [[0, 1, 2, 3], [4, 5, 6]]
        site = min(sites, key=lambda nodes: sum(ids[node] in voters for node in nodes))
        ring.cut(site)
        ring.cut(site[:1])
        ring.run(2 * LEASE_MS)
        assert serving(ring) == [node for node in range(7) if node != site[0]]


@pytest.mark.parametrize("has_relays", [True, False])
def test_contact_through_another_node_counts(has_relays, monkeypatch):
    if not has_relays:
        monkeypatch.setattr("anel.node.health.relays.Relays.doubt", lambda *_: None)
    with leased_ring("aaaaa") as ring:
        voters = ring.servers[0].node.log.position.configuration.nodes
        last, bridge = sorted(
            range(5), key=lambda node: ring.servers[node].node.settings.node in voters
        )[:2]
        ring.cut([last], [node for node in range(5) if node != bridge])
        ring.run(2 * LEASE_MS)
        assert not ring.servers[last].node.roles.stale_reason
        assert len(ring.servers[last].node.health.relays.in_use()) == 3 * has_relays
        ring.cut([last, bridge])  # The two must not keep each other's lease alive.
        ring.run(EXPIRED_MS)
        assert serving(ring) == [node for node in range(5) if node not in (last, bridge)]


@pytest.mark.parametrize("has_record", [True, False])
def test_a_restart_begins_no_lease_unless_the_folder_has_no_record(has_record):
    with leased_ring() as ring:
        ring.cut([2])
        ring.run(EXPIRED_MS)
        if not has_record:
            ring.servers[2].node.store.put_meta(role_lease.META, None)
            ring.run(2_000)
        ring.restart(2)
        assert ring.cql(2, READ).is_done is not has_record
        ring.restart(2, after_ms=LEASE_MS)
        assert ring.cql(2, READ).error == BOOTSTRAPPING


def test_a_ring_that_was_down_for_longer_than_the_lease_refuses_nobody():
    with leased_ring() as ring:
        for node in range(3):
            ring.kill(node)
        ring.run(3 * LEASE_MS)
        ring.start_all()
        assert serving(ring) == [0, 1, 2]


def storm(seed):
    """Cut nodes off, drop a role, and list what the role still got, or who was refused in vain."""
    random = Random(f"lease {seed}")
    count = random.choice((3, 3, 5))
    lease_ms = 6_000
    with leased_ring("a" * count, seed, role_lease_s=lease_ms // 1_000) as ring:
        ring.add_role("clerk")
        ring.insist(0, "GRANT ALL ON TABLE shop.t TO clerk")
        late, other = random.sample(range(count), 2)
        ring.run(random.uniform(500, 2_000))
        assert ring.cql(late, READ, "clerk").is_done

        ring.cut([late])
        expired_ns = ring.loop.now_ns + (lease_ms + 600) * 10**6
        ring.insist(other, "DROP ROLE IF EXISTS clerk")
        wrong = []

        def check():
            is_expired = ring.loop.now_ns >= expired_ns
            if ring.cql(late, random.choice((READ, WRITE)), "clerk").is_done and is_expired:
                wrong.append("the dropped role was served")
            if ring.cql(other, READ).error == BOOTSTRAPPING:
                wrong.append("the majority refused")

        while ring.loop.now_ns < expired_ns + 2 * 10**9:
            event, pause_ms = random.random(), random.uniform(50, 3_000)
            if event < 0.25:
                ring.restart(late, pause_ms)
            elif event < 0.45:
                ring.servers[late].pause()
                ring.run(2 * pause_ms)
                ring.servers[late].resume()
            else:
                ring.run(pause_ms / 2)
            check()
        ring.network.heal()
        for _ in range(30):  # The lease returns only with the news.
            ring.run(random.choice((1, 5, 20, 200)))
            check()
        ring.insist(late, READ)
        check()
        return wrong


@pytest.mark.parametrize("seed", seeds(3))
def test_in_a_storm_no_dropped_role_is_served_beyond_the_lease(seed):
    assert storm(seed) == []


@pytest.mark.parametrize(
    ("owner", "name", "bug"),
    [
        (Roles, "set_stale_reason", lambda *_, **__: None),
        (role_lease.RoleLease, "_renew", lambda lease, ms: setattr(lease, "_renewed_ms", ms)),
    ],
    ids=["no lease", "no record"],
)
def test_a_lease_that_does_not_end_is_caught(monkeypatch, owner, name, bug):
    monkeypatch.setattr(owner, name, bug)
    assert any("the dropped role was served" in storm(seed) for seed in range(12))


@pytest.mark.parametrize("role", ["clerk", "auditor"])
def test_changes_under_way_at_a_paused_node_are_made_only_for_a_role_that_lost_nothing(role):
    with leased_ring(role_lease_s=60) as ring:
        for name in ("clerk", "auditor"):
            ring.add_role(name, is_superuser=True)
        ring.add_role("friend")
        ring.insist(2, READ, level=ConsistencyLevel.QUORUM)
        assert ring.cql(2, READ, role).is_done
        session, server = ring._sessions[2, role], ring.servers[2]
        ring.cut([2])
        session.ask("DROP TABLE shop.t")
        session.ask("ALTER ROLE friend WITH SUPERUSER = true")
        ring.run(20)
        server.pause()
        ring.insist(0, "ALTER ROLE clerk WITH SUPERUSER = false")
        ring.network.heal()
        ring.run(1_050)
        server.resume()
        ring.run(8_000)
        node = ring.servers[0].node
        made = [node.schema.table("shop", "t") is None, node.roles.get("friend").is_superuser]
        assert made == [role == "auditor"] * 2


def test_a_node_that_catches_up_evicts_nothing_by_its_old_limit():
    with leased_ring(role_lease_s=60) as ring:
        client = redis(ring, 0)
        for number in range(40):
            assert client.ask(f"SET key{number} {'x' * 5_000}") == b"+OK\r\n"
        table = ring.servers[0].node.schema.table("redis", "data")
        (leader,) = (it for it in ring.servers if list(it.node.leadership.led_leaves(table.id)))
        client = redis(ring, ring.servers.index(leader) - 1)
        gate = leader.node.gate
        gate.hold(client)
        assert (
            client.ask("CONFIG SET maxmemory 100000 maxmemory-policy allkeys-lru") == b"+OK\r\n"
        )
        ring.run(3_000)
        assert client.ask("DBSIZE") == b":40\r\n"
        gate.release(client)
        ring.run(3_000)
        assert client.ask("DBSIZE") != b":40\r\n"
