"""Odd values of each protocol, with what they must look like for the rest of their lives.

Each class writes its values when it is made, and remembers those that were accepted. `check`
compares them with what a site has, and `delete` removes them by the keys that reads have returned.
"""

import json
from contextlib import suppress
from decimal import Decimal
from functools import partial
from itertools import count
from struct import pack

from botocore.exceptions import ClientError

from anel.data.schema.schema import UserType
from anel.data.types.composite import TupleType, VectorType
from anel.data.types.containers import MapType
from anel.data.types.number import NUMBER_BYTES_MAX
from anel.data.types.parse import parse_type
from anel.doors.cql.protocol import wire
from anel.errors import InvalidRequest
from tests.kit import aws
from tests.kit.queues import Queue
from tests.process.kit.waiting import wait_until

TEXTS = (
    *("", " ", "\0", "a\0b", "\x7f", "\r\n", "\u0130\xdf", "e\u0301", "\ufffd", "\U0010ffff"),
    *('"\\', "'", "<&>", "%2F+", "a//b", "{}", "*?[", "null", "x" * 1_024),
)
_WHOLES = [
    first + rest * (size - 1)
    for size in (1, 2, 3, 4, 8, 16, NUMBER_BYTES_MAX - 4)
    for first, rest in (
        (b"\0", b"\0"),
        (b"\xff", b"\xff"),
        (b"\x7f", b"\xff"),
        (b"\x80", b"\0"),
    )
]
_DECIMALS = [
    pack(">i", scale) + unscaled
    for scale in (-(2**31), 1 - 2**31, -40, 2**31 - 1)
    for unscaled in (b"", b"\x64", b"\xf6", _WHOLES[-2])
]
BYTES = (
    *(text.encode() for text in TEXTS),
    *_WHOLES,
    *(pack(form, it) for form in (">f", ">d") for it in (float("-inf"), 1e-45, 3.4e38)),
    pack(">q", 86_400 * 10**9 - 1),
    bytes.fromhex("ffffffffffff1fffbfffffffffffffff"),  # The last timeuuid.
    bytes.fromhex("00000000000000000000ffff7f000001"),  # An IPv4 address within IPv6.
    bytes.fromhex("f0fffffffff0ffffffff") + b"\xff" * 9,  # The least duration.
)
SCALARS = [
    "ascii",
    "bigint",
    "blob",
    "boolean",
    "date",
    "decimal",
    "double",
    "duration",
    "float",
    "inet",
    "int",
    "smallint",
    "text",
    "time",
    "timestamp",
    "timeuuid",
    "tinyint",
    "uuid",
    "varint",
]
_NESTINGS = (
    *("frozen<list<{}>>", "frozen<set<{}>>", "frozen<map<{}, {}>>", "tuple<{}, {}>"),
    *("vector<{}, 2>", "frozen<pair>"),
)
_PAIR = UserType("odd", "pair", (("a", "decimal"), ("B", "text")))
CQL_SCHEMA = (
    "CREATE KEYSPACE odd WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    'CREATE TYPE odd.pair (a decimal, "B" text)',
)
_INVALID = 0x2200
_numbers = count()
_exact = partial(json.loads, parse_float=str, parse_int=str)


def nested_type(chance, depth=2):
    if not depth:
        return chance.choice([name for name in SCALARS if name != "duration"])
    inner = (nested_type(chance, chance.randrange(depth)) for _ in range(2))
    return chance.choice(_NESTINGS).format(*inner)


def _valid(type_):
    for value in _DECIMALS if type_.name == "decimal" else BYTES:
        with suppress(InvalidRequest):
            type_.check(value)
            yield value


def _drawn(chance, type_):
    if not type_.element_types:
        return chance.choice(list(_valid(type_)))
    rows = [[_drawn(chance, each) for each in type_.element_types] for _ in range(2)]
    if isinstance(type_, TupleType):
        return type_.pack(
            [chance.choice((it, it, None)) for it in rows[0]][: chance.randrange(4)]
        )
    if not isinstance(type_, VectorType):
        rows = rows[: chance.randrange(3)]
    return type_.pack(rows if isinstance(type_, MapType) else [row[0] for row in rows])


class CqlValues:
    """Values of one type: in a table with a topic and a view, and as keys and elements of another."""

    def __init__(self, site, chance, name):
        self._name, self._table = name, f"odd.t{next(_numbers)}"
        self._type = type_ = parse_type(name, lambda _: _PAIR)
        self._is_ordered = name != "duration"
        self._cells, self._keys = {}, {}
        run = partial(self._run, site)
        run(
            "CREATE TABLE $ (id int PRIMARY KEY, v @) WITH serial = true AND change_topic = true"
        )
        derived = []
        if self._is_ordered:
            run(
                "CREATE TABLE $k (id int, p @, c @, s set<@>, PRIMARY KEY ((id, p), c)) "
                "WITH CLUSTERING ORDER BY (c DESC)"
            )
            is_collection = name.startswith(("frozen<list", "frozen<set", "frozen<map"))
            derived = [
                f"CREATE INDEX ON $k ({'FULL(c)' if is_collection else 'c'})",
                "CREATE INDEX ON $k (s)",
                "CREATE MATERIALIZED VIEW $v AS SELECT * FROM $ "
                "WHERE id IS NOT NULL AND v IS NOT NULL PRIMARY KEY (id, v)",
            ]
        pool = (
            [_drawn(chance, type_) for _ in range(12)] if type_.element_types else _valid(type_)
        )
        values = list(dict.fromkeys(pool))
        steps = [*derived, *chance.sample(values, min(len(values), 16))]
        chance.shuffle(steps)  # So an index meets some rows in its build, and others in writes.
        for id_, step in enumerate(steps):
            if isinstance(step, str):
                run(step)
                continue
            if run(f"INSERT INTO $ (id, v) VALUES ({id_}, ?)", step, may_fail=True):
                self._cells[id_] = step
            keyed = f"INSERT INTO $k (id, p, c, s) VALUES ({id_}, ?, ?, ?)"
            elements = pack(">ii", 1, len(step)) + step
            if self._is_ordered and run(keyed, step, step, elements, may_fail=True):
                self._keys[id_] = step
        assert self._cells, name
        assert self._keys or not self._is_ordered, name

    def _run(self, site, text, *values, may_fail=False):
        answer = site.cql.run(text.replace("$", self._table).replace("@", self._name), *values)
        if answer.opcode == wire.ERROR and may_fail and answer.error[0] == _INVALID:
            return None
        assert answer.opcode == wire.RESULT, (self._name, text, answer.error, values)
        return answer.body

    def _select(self, site, column, source, *values):
        """Return a column's raw values, by the ids of their rows."""
        body = self._run(site, f"SELECT {column}, id AS last FROM {source}", *values)
        rows = wire.Reader(body.partition(b"\0\4last\0\x09")[2])  # The end of the metadata.
        pairs = [[rows.take(max(rows.int(), 0)) for _ in range(2)] for _ in range(rows.int())]
        return {int.from_bytes(id_): value for value, id_ in pairs}

    def _normal(self, values):
        """Make equal values equal bytes, since a key returns 1.0 as 1."""
        return {id_: self._type.sort_key(value) for id_, value in values.items()}

    def check(self, site):
        select, topic = partial(self._select, site), f"table.{self._table}"
        assert select("v", "$") == self._cells
        select("toJson(v)", "$")
        wait_until(lambda: len(site.kafka.read(topic)) == len(self._cells))
        assert [_exact(each.value)["after"] for each in site.kafka.read(topic)] == [
            {"id": str(id_), "v": _exact(self._type.to_json(value))}
            for id_, value in self._cells.items()
        ]
        if not self._is_ordered:
            return
        assert self._normal(select("v", "$v")) == self._normal(self._cells)
        assert select("p", "$k") == self._keys
        keys = self._normal(self._keys)
        assert self._normal(select("c", "$k")) == keys
        assert self._normal({id_: it[8:] for id_, it in select("s", "$k").items()}) == keys
        for id_, value in self._keys.items():
            equal = {other for other, key in keys.items() if key == keys[id_]}
            for condition in ("c = ?", "s CONTAINS ?"):
                found = select("id", f"$k WHERE {condition}", value)
                assert found.keys() == equal, (self._name, condition, value)

    def delete(self, site):
        for id_ in self._cells:
            self._run(site, f"DELETE FROM $ WHERE id = {id_}")
        assert not self._select(site, "v", "$v" if self._is_ordered else "$")
        if self._is_ordered:
            for id_, value in self._select(site, "c", "$k").items():
                text = f"DELETE FROM $k WHERE id = {id_} AND p = ? AND c = ?"
                self._run(site, text, self._keys[id_], value)
            assert not self._select(site, "c", "$k")


def _is_accepted(call, **request):
    try:
        call(**request)
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] != 400:
            raise
        return False
    return True


def _plain(items):
    """Return items in a form that ignores their order, and how numbers are written."""
    found = [
        {name: Decimal(it["N"]) if "N" in it else it for name, it in item.items()}
        for item in items
    ]
    return sorted(found, key=lambda item: item["p"]["S"])


class Items:
    NUMBERS = (
        "-0",
        "1e-130",
        "-1e-130",
        "9" * 38 + "e88",
        "-" + "9" * 38 + "e88",
        "0e99",
        "1.0",
    )

    def __init__(self, site, chance):
        aws.create_table(
            site.db,
            "odd",
            types={"p": "S", "s": "N", "g": "B", "n": "N"},
            GlobalSecondaryIndexes=[aws.index("by_g", "g", "n")],
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        )
        expiry = {"Enabled": True, "AttributeName": "n"}  # No number is a recent time.
        site.db.update_time_to_live(TableName="odd", TimeToLiveSpecification=expiry)
        items = [
            {"p": {"S": text}, "g": {"B": chance.choice(BYTES)}}
            | {name: {"N": chance.choice(self.NUMBERS)} for name in "sn"}
            | {chance.choice(TEXTS): {"L": [{"M": {text: {"SS": [text]}}}, {"B": b""}]}}
            for text in TEXTS
        ]
        put = partial(_is_accepted, site.db.put_item, TableName="odd")
        self._items = _plain(item for item in items if put(Item=item))
        assert len(self._items) > len(items) / 2

    def check(self, site):
        for index in {}, {"IndexName": "by_g"}:
            assert _plain(aws.all_items(site.db.scan, TableName="odd", **index)) == self._items
        wait_until(lambda: len(self._changes(site)) == len(self._items))
        assert _plain(self._changes(site)) == self._items

    def _changes(self, site):
        arn = site.db.describe_table(TableName="odd")["Table"]["LatestStreamArn"]
        (shard,) = site.streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
        start = site.streams.get_shard_iterator(
            StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
        )
        records = site.streams.get_records(ShardIterator=start["ShardIterator"])["Records"]
        return [each["dynamodb"]["NewImage"] for each in records]

    def delete(self, site):
        for item in aws.all_items(site.db.scan, TableName="odd"):
            site.db.delete_item(TableName="odd", Key={"p": item["p"], "s": item["s"]})
        assert not aws.all_items(site.db.scan, TableName="odd", IndexName="by_g")


class RedisKeys:
    SCORES = (float("inf"), float("-inf"), 5e-324, -1.7976931348623157e308, 0.0)

    def __init__(self, site, chance):
        self._reads = {}
        redis, last = site.redis, b"%d-%d" % (2**64 - 1, 2**64 - 1)
        for key in dict.fromkeys(BYTES):
            one, other, score = *chance.choices(BYTES, k=2), chance.choice(self.SCORES)
            write, *self._reads[key] = chance.choice(
                [
                    (("SET", one), ("get",), one),
                    (("HSET", one, other), ("hgetall",), {one: other}),
                    (("RPUSH", one, other), ("lrange", 0, -1), [one, other]),
                    (("SADD", one, other), ("smembers",), {one, other}),
                    (("ZADD", score, one), ("zscore", one), score),
                    (("XADD", last, one, other), ("xrange",), [(last, {one: other})]),
                ]
            )
            redis.execute_command(write[0], key, *write[1:])
            redis.pexpireat(key, chance.choice((2**47, 2**63 - 1)))

    def check(self, site):
        assert set(site.redis.scan_iter()) == self._reads.keys()
        for key, ((read, *arguments), expected) in self._reads.items():
            assert getattr(site.redis, read)(key, *arguments) == expected

    def delete(self, site):
        assert site.redis.delete(*site.redis.scan_iter()) == len(self._reads)
        assert site.redis.dbsize() == 0


class Objects:
    def __init__(self, site, chance):
        site.s3.create_bucket(Bucket="odd")
        put = partial(_is_accepted, site.s3.put_object, Bucket="odd")
        drawn = {key: chance.choice(BYTES) for key in TEXTS if key}
        self._bodies = {key: body for key, body in drawn.items() if put(Key=key, Body=body)}
        assert len(self._bodies) > len(drawn) / 2

    def _keys(self, site):
        return [
            each["Key"] for each in site.s3.list_objects_v2(Bucket="odd").get("Contents", ())
        ]

    def check(self, site):
        get = partial(site.s3.get_object, Bucket="odd")
        assert {key: get(Key=key)["Body"].read() for key in self._keys(site)} == self._bodies

    def delete(self, site):
        for key in self._keys(site):
            site.s3.delete_object(Bucket="odd", Key=key)
        assert not self._keys(site)


class Messages:
    def __init__(self, site, chance):
        send = partial(_is_accepted, Queue(site.sqs, "odd").send)
        self._bodies = sorted(text for text in chance.sample(TEXTS, 10) if send(body=text))
        assert self._bodies

    def check(self, site):
        assert sorted(Queue(site.sqs, "odd").bodies(VisibilityTimeout=0)) == self._bodies

    def delete(self, site):
        queue = Queue(site.sqs, "odd")
        for message in queue.receive():
            queue.delete(message)
        assert not any(queue.counts())


class Records:
    def __init__(self, site, chance):
        site.kafka.create("odd", retention_ms=-1)
        self._pairs = [
            tuple(chance.choices((None, b"", chance.choice(BYTES)), k=2)) for _ in TEXTS
        ]
        for pair in self._pairs:
            site.kafka.append("odd", pair, time_ms=chance.choice((-1, 0, 2**40)))

    def check(self, site):
        assert [(each.key, each.value) for each in site.kafka.read("odd")] == self._pairs

    def delete(self, site):
        site.kafka.delete_records("odd", len(self._pairs))
        assert not site.kafka.read("odd")
