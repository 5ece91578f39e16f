"""What the console's tests and screenshots look at: a live ring with data, and a large one."""

import contextlib
import json
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import count
from pathlib import Path
from urllib.parse import parse_qs, urlsplit
from urllib.request import Request, urlopen

import boto3
import msgspec
import redis
from botocore.config import Config
from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import RoundRobinPolicy
from confluent_kafka import Producer
from playwright.sync_api import Page, Route

from anel.doors.http.backend import NodeReport
from anel.env import NodeId
from anel.ring.allocation import initial_tokens
from anel.ring.ring_view import Location, Member, ring_view
from anel.runtime.admin.admin import NodeAdmin
from anel.simulation.doors import backend_of
from anel.simulation.groupings import LOCKS
from anel.simulation.ring import SimulatedRing
from anel.simulation.world import World
from anel.testing.free_ports import free_offset
from tests.kit.kafka import Wire
from tests.kit.kafka_groups import Member as GroupMember
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import wait_until

HOSTILE_KEY = "<img src=x onerror=alert(1)>"
HOSTILE_VALUE = '=HYPERLINK("x","<script>alert(2)</script>")'
ORDERS = 250  # More than a page.
ORDER = json.dumps(
    {
        "order": 12345678901234567891,  # More digits than JavaScript's numbers have.
        "customer": {"name": "Ana", "note": HOSTILE_KEY},
        "lines": [{"item": 'lamp, "red": [2]', "price": 19.9, "gift": False}],
        "coupons": [],
    }
)


class SampleRing:
    """The nodes of `anel up --faults`, and a client for each protocol."""

    def __init__(self, up: UpProcess) -> None:
        self.up = up
        self.url = f"http://127.0.0.1:{up.port(0, 'http')}/"
        self.redis = redis.Redis("127.0.0.1", up.port(0, "resp"))
        profile = ExecutionProfile(
            RoundRobinPolicy(), consistency_level=ConsistencyLevel.QUORUM, request_timeout=60
        )
        self._cluster = Cluster(
            ["127.0.0.1"],
            up.port(0, "cql"),
            protocol_version=4,
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
            connect_timeout=60,
            control_connection_timeout=60,
        )
        self.cql = self._cluster.connect()
        aws = boto3.Session("key", "secret", region_name="us-east-1")
        endpoint = f"http://127.0.0.1:{up.port(0, 'aws')}"
        self.dynamodb, self.sqs, self.sns, self.s3 = (
            aws.client(name, endpoint_url=endpoint, config=Config(proxies={}))
            for name in ("dynamodb", "sqs", "sns", "s3")
        )

    def close(self) -> None:
        self._cluster.shutdown()
        for client in (self.redis, self.dynamodb, self.sqs, self.sns, self.s3):
            client.close()

    def http(self, method: str, path: str, body: object = None, node: int = 0) -> bytes:
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": "application/json"}
        url = f"http://127.0.0.1:{self.up.port(node, 'http')}/{path}"
        with urlopen(Request(url, data, headers, method=method)) as response:
            return response.read()

    def is_settled(self, count: int = 3) -> bool:
        nodes = json.loads(self.http("GET", "status"))["nodes"]
        return [(node["state"], node["in_sync"]) for node in nodes] == [("up", True)] * count

    def fill(self) -> None:
        """Store some of every kind of data, each with a hostile key or value among it."""
        self.redis.set("greeting", "good day", ex=3600)
        self.redis.set(HOSTILE_KEY, HOSTILE_VALUE)
        self.redis.hset("user:1", mapping={"name": "Ana", HOSTILE_KEY: HOSTILE_VALUE})
        self.redis.rpush("jobs", "resize", "send mail")
        self.redis.sadd("tags", "ring", "raft")
        self.redis.zadd("scores", {"ana": 31, "bia": 17})
        self.redis.xadd("events", {"kind": "login"})

        replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
        self.cql.execute(f"CREATE KEYSPACE shop WITH replication = {replication}")
        self.cql.execute(
            "CREATE TABLE shop.people (name text PRIMARY KEY, born int, city text)"
        )
        self.cql.execute("CREATE TABLE shop.orders (day int, id int, PRIMARY KEY (day, id))")
        for person in (("José", 1990, "Porto"), (HOSTILE_KEY, -44, HOSTILE_VALUE)):
            self.cql.execute(
                "INSERT INTO shop.people (name, born, city) VALUES (%s, %s, %s)", person
            )
        inserts = (f"INSERT INTO shop.orders (day, id) VALUES (1, {n});" for n in range(ORDERS))
        self.cql.execute(f"BEGIN UNLOGGED BATCH {' '.join(inserts)} APPLY BATCH")

        self.dynamodb.create_table(
            TableName="carts",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        for key, note in (("ana", "a book"), (HOSTILE_KEY, HOSTILE_VALUE)):
            self.dynamodb.put_item(
                TableName="carts", Item={"id": {"S": key}, "note": {"S": note}}
            )
        for name in ("invoices", "mails"):
            queue = self.sqs.create_queue(QueueName=name)["QueueUrl"]
            self.sqs.send_message(QueueUrl=queue, MessageBody=HOSTILE_VALUE)
        self.sqs.send_message(
            QueueUrl="invoices",
            MessageBody=ORDER,
            MessageAttributes={"origin": {"DataType": "String", "StringValue": HOSTILE_KEY}},
        )
        self.sns.create_topic(Name="news")
        self.s3.create_bucket(Bucket="receipts")
        for key in ("2026/", "2026/7.json", f"2026/{HOSTILE_KEY}"):
            self.s3.put_object(
                Bucket="receipts", Key=key, Body=ORDER, Metadata={"by": HOSTILE_KEY}
            )

        with Wire(("127.0.0.1", self.up.port(0, "kafka"))) as kafka:
            kafka.create("clicks")
            record = (HOSTILE_KEY.encode(), HOSTILE_VALUE.encode())
            kafka.append("clicks", record, time_ms=int(time.time() * 1000))
            GroupMember(kafka, "analytics").commit("clicks", 0)
        producer = Producer({"bootstrap.servers": f"127.0.0.1:{self.up.port(0, 'kafka')}"})
        producer.produce("clicks", ORDER, "ana", headers={"origin": HOSTILE_KEY})
        assert producer.flush(100) == 0

        for sibling in ("pen", HOSTILE_VALUE):
            self.http("PUT", "kv/wishes/ana", sibling)
        self.http("PUT", "files/docs/readme.txt", "hello")

    @contextlib.contextmanager
    def traffic(self, pause_s: float = 0.05, *, has_backlog: bool = False) -> Iterator[None]:
        """Send requests of three protocols in the background, a few at each turn."""
        done = threading.Event()

        def send() -> None:
            for turn in count():
                for number in range(1 + turn // 40 % 4):
                    self.redis.incr(f"visits:{number}")
                    self.redis.get("greeting")
                self.cql.execute("UPDATE shop.people SET born = 1990 WHERE name = 'José'")
                if turn % 3 == 0:
                    self.dynamodb.get_item(TableName="carts", Key={"id": {"S": "ana"}})
                if turn % 4 == 0 and has_backlog:
                    self.sqs.send_message(QueueUrl="invoices", MessageBody=ORDER)
                if done.wait(pause_s):
                    return

        thread = threading.Thread(target=send)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()


_HANDLER = """
def send(event, _):
    print(body := event["Records"][0]["body"])
    assert body != "poison"
"""


@contextlib.contextmanager
def sample_ring(folder: Path) -> Iterator[SampleRing]:
    offset = str(free_offset(3))  # A killed node's ports must stay free.
    (folder / "mail.py").write_text(_HANDLER)
    functions = folder / "functions.toml"
    functions.write_text(
        '[functions.mailer]\nhandler = "mail.send"\nsource = "sqs:mails"\ntimeout_s = 20'
    )
    options = ("--faults", "--port-offset", offset, "--functions", str(functions))
    with (
        UpProcess(folder / "data", *options, variables=LONG_NODE_TIMEOUTS) as up,
        contextlib.closing(SampleRing(up)) as ring,
    ):
        wait_until(ring.is_settled)
        ring.fill()
        yield ring


def stand_in_machines(page: Page, ring: SampleRing) -> None:
    """Make the status say that the nodes are processes on two machines, whose backups fail."""
    status = json.loads(ring.http("GET", "ring/status"))
    for node in status["nodes"]:
        machine, process = divmod(node.pop("node"), 2)
        name = f"db{machine + 1}"
        node |= {"machine": name, "process": process, "host": f"{name}.example.org"}
        node |= {"name": f"{name}/{process}", "state": "dead" if machine else "up"}
    status["backup"] = {
        "name": "",
        "target": "s3://backups/shop",
        "age_seconds": 3 * 86_400,
        "interval_seconds": 86_400,
        "is_running": False,
        "is_overdue": True,
        "error": HOSTILE_KEY,
    }
    page.route("**/status", lambda route: route.fulfill(json=status))


class LargeRing:
    """A simulated ring of 64 nodes, two of them dead, whose answers replace a live node's."""

    def __init__(self) -> None:
        self._world = world = World(1)
        world.has_old_links = True
        members = tuple(
            Member(
                NodeId(world.random.randbytes(16)),
                (f"10.0.0.{n + 1}", 7000),
                Location(),
                tuple(tokens),
            )
            for n, tokens in enumerate(initial_tokens(64, 16))
        )
        ring = SimulatedRing(world, 64, view=ring_view(bytes(16), 1, members), **LOCKS)
        ring.anti_entropy = False
        for machine in ring.machines:
            machine.settings = replace(machine.settings, number=machine.index)
        ring.start_all()
        self.admin, *_ = (  # The others answer the first one's calls for their statuses.
            NodeAdmin(
                machine.node,
                backend_of(machine.node),
                "large",
                is_ready=lambda: True,
                waits_for=str,
                lag_ms=float,
                own_measures=tuple,
            )
            for machine in ring.machines
        )
        self._run_until(lambda nodes: all(each.number is not msgspec.UNSET for each in nodes))
        for index in (12, 41):
            ring.crash(index)
        self._run_until(lambda nodes: sum(each.state == "dead" for each in nodes) == 2)

    def _run_until(self, holds: Callable[[list[NodeReport]], bool]) -> None:
        while not holds(self.admin.status().nodes):
            assert self._world.now_ns < 120 * 10**9
            self._world.run(500)

    def stand_in(self, page: Page) -> None:
        """Answer the page's requests for the status, the ring and lookups."""

        def lookup(route: Route) -> None:
            query = parse_qs(urlsplit(route.request.url).query)
            found = [self.admin.lookup("", query["key"])]
            if "trace" in query:
                start = int(query["from"][0]) if "from" in query else None
                self.admin.trace(found.pop(), int(query["bits"][0]), found.append, start)
                assert self._world.run(5_000, lambda: bool(found))
            route.fulfill(body=msgspec.json.encode(found[0]))

        joined = []
        self.admin.relay.ring_status("", joined.append)
        assert self._world.run(5_000, lambda: bool(joined))
        status, ring = map(msgspec.json.encode, (joined[0], self.admin.ring_report()))
        page.route("**/status", lambda route: route.fulfill(body=status))
        page.route("**/ring", lambda route: route.fulfill(body=ring))
        page.route("**/lookup?*", lookup)
