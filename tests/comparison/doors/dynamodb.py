"""DynamoDB's items, indexes, transactions and streams, compared with a dictionary of items.

The expressions have few forms: `tests.clients.dynamodb.kit.compare` is the judge of their syntax.
"""

import json
import operator
from collections import defaultdict

from tests.clients.dynamodb.kit.compare import canonical
from tests.comparison.modelled import compare_clients
from tests.comparison.pipelined_http import HttpClient, json_request
from tests.comparison.run import Disturbed, Run
from tests.kit import aws

_PARTITIONS, _SORTS, _GROUPS = "abcdef", range(-3, 9), "xyz"
_KEYS = [(p, s) for p in _PARTITIONS for s in _SORTS]
_INDEXES = {None: ("p", "s"), "by_r": ("p", "r"), "by_g": ("g", "r")}
_COMPARATORS = {"=": operator.eq, "<": operator.lt, "<=": operator.le, ">": operator.gt}
_FAILED = "ConditionalCheckFailed"


def compare(run: Run) -> int:
    return compare_clients(run, Table, pipelines=48)


def _typed(value):
    match value:
        case str():
            return {"S": value}
        case int():
            return {"N": str(value)}
        case frozenset():
            return {"SS": sorted(value)}
        case _:
            return {"L": [_typed(each) for each in value]}


def _item(item):
    return {name: _typed(value) for name, value in item.items()}


def _key(key):
    return _item(dict(zip("ps", key, strict=True)))


def _under(name, item):
    return {name: _item(item)} if item else {}


def _sorted(items):
    return sorted(items, key=lambda item: json.dumps(item, sort_keys=True))


class Expressions:
    """Draws the expressions of one request, each as its text and as a function of an item."""

    def __init__(self, client):
        self._client, self._values = client, {}

    def placeholders(self):
        return {"ExpressionAttributeValues": _item(self._values)} if self._values else {}

    def constant(self, value):
        name = f":v{len(self._values)}"
        self._values[name] = value
        return name

    def comparison(self, name):
        client = self._client
        low, high = sorted(client.random.choices(_SORTS, k=2))
        if client.chance(0.3):
            text = f"{name} BETWEEN {self.constant(low)} AND {self.constant(high)}"
            return text, lambda item: name in item and low <= item[name] <= high
        sign, holds = client.pick(_COMPARATORS.items())
        text = f"{name} {sign} {self.constant(low)}"
        return text, lambda item: name in item and holds(item[name], low)

    def condition(self):
        if (name := self._client.pick("ntu")) == "n":
            return self.comparison(name)
        if self._client.chance(0.6):
            return f"attribute_exists({name})", lambda item: name in item
        return f"attribute_not_exists({name})", lambda item: name not in item

    def update(self):
        """It always has a SET, since an update without one would not create its item."""
        client = self._client
        assigned = client.attributes(client.some("tgr", 2))
        appended = [client.text(3_000)] * client.chance(0.3)
        removed = [name for name in "tgrl"[: 4 - len(appended)] if name not in assigned]
        removed = [name for name in removed if client.chance(0.15)]
        added = client.attributes(client.some("nu", 2)) if client.chance(0.5) else {}
        actions = [f"{name} = {self.constant(value)}" for name, value in assigned.items()]
        if appended:
            old = f"if_not_exists(l, {self.constant([])})"
            actions.append(f"l = list_append({old}, {self.constant(appended)})")
        clauses = {
            "SET": actions,
            "REMOVE": removed,
            "ADD": [f"{name} {self.constant(value)}" for name, value in added.items()],
        }

        def updated(item):
            new = {name: value for name, value in item.items() if name not in removed}
            if appended:
                new["l"] = item.get("l", []) + appended
            if "n" in added:
                new["n"] = item.get("n", 0) + added["n"]
            if "u" in added:
                new["u"] = item.get("u", frozenset()) | added["u"]
            return new | assigned

        texts = (f"{word} {', '.join(parts)}" for word, parts in clauses.items() if parts)
        return " ".join(texts), updated


class Table(HttpClient):
    def create(self):
        self._items = {}
        self._changes = defaultdict(list)  # Of each key: its old and new images.
        self._written = set()
        self._has_stream = self.chance(0.5)
        self._indexes = [None, *(name for name in ("by_r", "by_g") if self.chance(0.7))]
        types, more = {"p": "S", "s": "N"}, {}
        if "by_r" in self._indexes:
            types["r"], more["LocalSecondaryIndexes"] = "N", [aws.index("by_r", "p", "r")]
        if "by_g" in self._indexes:
            types |= {"g": "S", "r": "N"}
            more["GlobalSecondaryIndexes"] = [aws.index("by_g", "g", "r")]
        if self._has_stream:
            view = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
            more["StreamSpecification"] = view
        created = yield from self._call(
            "CreateTable", aws.definition(self.name, types=types, **more)
        )
        self._stream = created["TableDescription"].get("LatestStreamArn")

    def short_actions(self):
        return {
            self._write: 50,
            self._get: 25,
            self._batch_write: 5,
            self._batch_get: 4,
            self._transact_write: 8,
            self._transact_get: 4,
        }

    def long_actions(self):
        return {self._query: 10, self._scan: 4, self._select: 3, self._repeat_transaction: 1}

    def check_all(self):
        for index in self._indexes:
            found = yield from self._pages("Scan", self._source(index))
            self.expect(f"all of {index}", _sorted(found), _sorted(self._selected(index)))
        yield from self._check_count()
        if self._has_stream:
            yield from self._check_stream()

    def attributes(self, names):
        makers = {
            "t": self.text,
            "g": lambda: self.pick(_GROUPS),
            "r": lambda: self.pick(_SORTS),
            "n": lambda: self.pick(_SORTS),
            "u": lambda: frozenset(self.some("klmno", 3)),
        }
        return {name: makers[name]() for name in names}

    def _call(self, operation, request, api="DynamoDB_20120810"):
        response = yield json_request("dynamodb", f"{api}.{operation}", request)
        found = canonical(response.document)
        for name in ("UnprocessedItems", "UnprocessedKeys"):
            if name in found and found.pop(name):
                raise Disturbed(f"{operation} has left {name}")
        self._response = response
        return found

    def _succeed(self, operation, request, **options):
        found = yield from self._call(operation, request, **options)
        self.require(isinstance(found, dict), f"{operation} is valid", self._response.body)
        return found

    def _keys(self, most):
        """Draw keys in one partition, or in all."""
        first = self.often_again("key", _KEYS)
        is_local = self.chance(0.3)
        others = [key for key in _KEYS if key != first and (key[0] == first[0] or not is_local)]
        return [first, *self.some(others, most)][: self.random.randint(1, most)]

    def _store(self, key, new):
        old = self._items.pop(key, {})
        self._written.add(key)
        if new:
            self._items[key] = new
        if new != old:
            self._changes[key].append(_under("OldImage", old) | _under("NewImage", new))

    # Writes.

    def _draw_write(self, key, kinds, condition_share):
        """Return a write's kind, its request, its condition, and what it makes of an item."""
        kind, expressions = self.weighted(kinds), Expressions(self)
        bare = dict(zip("ps", key, strict=True))
        request, holds = {"Key": _key(key)}, lambda _: True
        if kind == "Put":
            new = bare | self.attributes(self.some("tgrnu", 5))
            request, change = {"Item": _item(new)}, lambda _: new
        elif kind == "Update":
            request["UpdateExpression"], updated = expressions.update()
            change = lambda old: updated(old or bare)  # noqa: E731
        else:
            change = lambda old: {} if kind == "Delete" else old  # noqa: E731
        if kind == "ConditionCheck" or self.chance(condition_share):
            request["ConditionExpression"], holds = expressions.condition()
        return kind, request | expressions.placeholders(), holds, change

    def _write(self):
        key = self.often_again("key", _KEYS)
        kinds = {"Put": 3, "Update": 4, "Delete": 2}
        kind, request, holds, change = self._draw_write(key, kinds, 0.25)
        returned = self.pick(["NONE", "ALL_OLD", *["ALL_NEW"] * (kind == "Update")])
        request |= {"TableName": self.name, "ReturnValues": returned}
        found = yield from self._call(f"{kind}Item", request)
        old = self._items.get(key, {})
        if not holds(old):
            self.expect(f"{kind}Item", found, f"{_FAILED}Exception")
            return
        self._store(key, change(old))
        shown = {"NONE": {}, "ALL_OLD": old, "ALL_NEW": self._items.get(key)}[returned]
        self.expect(f"{kind}Item", found, _under("Attributes", shown))

    def _batch_write(self):
        kinds = {"Put": 2, "Delete": 1}
        writes = {key: self._draw_write(key, kinds, 0) for key in self._keys(25)}
        entries = [{f"{kind}Request": request} for kind, request, *_ in writes.values()]
        found = yield from self._call("BatchWriteItem", {"RequestItems": {self.name: entries}})
        self.expect("BatchWriteItem", found, {})
        for key, (*_, change) in writes.items():
            self._store(key, change({}))

    def _transact_write(self, token=None):
        """Return the request, if it has taken effect."""
        kinds = {"Put": 4, "Update": 5, "Delete": 2, "ConditionCheck": 0.3}
        writes = {key: self._draw_write(key, kinds, 0.05) for key in self._keys(10)}
        items = [{kind: {"TableName": self.name, **rest}} for kind, rest, *_ in writes.values()]
        request = {"TransactItems": items} | ({"ClientRequestToken": token} if token else {})
        found = yield from self._call("TransactWriteItems", request)
        reasons = [
            "None" if holds(self._items.get(key, {})) else _FAILED
            for key, (_, _, holds, _) in writes.items()
        ]
        if _FAILED in reasons:
            self.expect("TransactWriteItems", found, "TransactionCanceledException")
            given = json.loads(self._response.body)["CancellationReasons"]
            self.expect("the reasons", [each["Code"] for each in given], reasons)
            return None
        self.expect("TransactWriteItems", found, {})
        for key, (*_, change) in writes.items():
            self._store(key, change(self._items.get(key, {})))
        return request

    def _repeat_transaction(self):
        if request := (yield from self._transact_write(self.random.randbytes(8).hex())):
            self.expect(
                "its repeat", (yield from self._call("TransactWriteItems", request)), {}
            )

    # Reads.

    def _get(self):
        key = self.often_again("key", _KEYS)
        request = {"TableName": self.name, "Key": _key(key), "ConsistentRead": self.chance(0.5)}
        found = yield from self._call("GetItem", request)
        self.expect("GetItem", found, _under("Item", self._items.get(key)))

    def _batch_get(self):
        keys = self._keys(40)
        request = {"RequestItems": {self.name: {"Keys": [_key(key) for key in keys]}}}
        found = yield from self._succeed("BatchGetItem", request)
        expected = [_item(self._items[key]) for key in keys if key in self._items]
        self.expect("BatchGetItem", _sorted(found["Responses"][self.name]), _sorted(expected))

    def _transact_get(self):
        keys = self._keys(12)
        items = [{"Get": {"TableName": self.name, "Key": _key(key)}} for key in keys]
        found = yield from self._call("TransactGetItems", {"TransactItems": items})
        expected = [_under("Item", self._items.get(key)) for key in keys]
        self.expect("TransactGetItems", found, {"Responses": expected})

    def _source(self, index):
        request = {"TableName": self.name} | ({"IndexName": index} if index else {})
        return request | ({"Limit": self.pick((1, 3, 10))} if self.chance(0.5) else {})

    def _selected(self, index, *conditions):
        return [
            _item(item)
            for _, item in sorted(self._items.items())
            if all(name in item for name in _INDEXES[index])
            and all(holds(item) for holds in conditions)
        ]

    def _maybe_filter(self, request, expressions):
        holds = lambda _: True  # noqa: E731
        if self.chance(0.3):
            request["FilterExpression"], holds = expressions.condition()
        request |= expressions.placeholders()
        return holds

    def _pages(self, operation, request, given="LastEvaluatedKey", taken="ExclusiveStartKey"):
        items, starts = [], [{}]
        while True:
            page = yield from self._succeed(operation, request | starts[-1])
            size = len(page["Items"])
            self.require(size <= request.get("Limit", size), "a page keeps its limit", page)
            self.expect("Count", page.get("Count", size), size)
            items += page["Items"]
            if given not in page:
                return items
            self.require({taken: page[given]} not in starts, "paging moves on", page)
            starts.append({taken: page[given]})

    def _query(self):
        index, expressions = self.pick(self._indexes), Expressions(self)
        partition, sort = _INDEXES[index]
        value = self.pick(_GROUPS) if partition == "g" else self.often_again("key", _KEYS)[0]
        texts = [f"{partition} = {expressions.constant(value)}"]
        conditions = [lambda item: item[partition] == value]
        if self.chance(0.5):
            text, holds = expressions.comparison(sort)
            texts.append(text)
            conditions.append(holds)
        is_forward = self.chance(0.5)
        request = self._source(index) | {"KeyConditionExpression": " AND ".join(texts)}
        conditions.append(self._maybe_filter(request, expressions))
        found = yield from self._pages("Query", request | {"ScanIndexForward": is_forward})
        self.expect("Query", _sorted(found), _sorted(self._selected(index, *conditions)))
        order = [int(item[sort]["N"]) for item in found]
        self.expect("its order", order, sorted(order, reverse=not is_forward))

    def _scan(self):
        index, total = self.pick(self._indexes), self.pick((1, 1, 3))
        request, found = self._source(index), []
        holds = self._maybe_filter(request, Expressions(self))
        for segment in range(total):
            share = {"Segment": segment, "TotalSegments": total} if total > 1 else {}
            found += yield from self._pages("Scan", request | share)
        self.expect("Scan", _sorted(found), _sorted(self._selected(index, holds)))

    def _select(self):
        partitions, sorts = self.some(_PARTITIONS, 5), self.some(_SORTS, 12)
        text = f'SELECT * FROM "{self.name}" WHERE p IN {partitions}'
        conditions = [lambda item: item["p"] in partitions]
        if self.chance(0.6):
            text += f" AND s IN {sorts}"
            conditions.append(lambda item: item["s"] in sorts)
        request = {"Statement": text} | ({"Limit": 4} if self.chance(0.5) else {})
        found = yield from self._pages("ExecuteStatement", request, "NextToken", "NextToken")
        self.expect("SELECT", _sorted(found), _sorted(self._selected(None, *conditions)))

    def _check_count(self):
        """A node counts a larger table once in six hours, so this is the first time it is asked."""
        is_small = len(self._written) < self.run.threshold("limits:DYNAMODB_COUNTED_ROWS_MAX")
        for _ in self.polling("the count of items"):
            found = yield from self._succeed("DescribeTable", {"TableName": self.name})
            if is_small or found["Table"]["ItemCount"] >= len(self._items):
                self.expect("ItemCount", found["Table"]["ItemCount"], len(self._items))
                return

    def _check_stream(self):
        api, stream = {"api": "DynamoDBStreams_20120810"}, {"StreamArn": self._stream}
        described = yield from self._succeed("DescribeStream", stream, **api)
        iterators, changes = [], defaultdict(list)
        for shard in described["StreamDescription"]["Shards"]:
            request = stream | {
                "ShardId": shard["ShardId"],
                "ShardIteratorType": "TRIM_HORIZON",
            }
            found = yield from self._succeed("GetShardIterator", request, **api)
            iterators.append(found["ShardIterator"])
        for _ in self.polling("the stream's records"):
            unread = list(range(len(iterators)))
            while unread:
                number = unread.pop()
                request = {"ShardIterator": iterators[number], "Limit": self.pick((30, 1_000))}
                found = yield from self._succeed("GetRecords", request, **api)
                iterators[number] = found["NextShardIterator"]
                if found["Records"]:  # A shrunk page may hold only one.
                    unread.append(number)
                for record in (each["dynamodb"] for each in found["Records"]):
                    key = record["Keys"]["p"]["S"], int(record["Keys"]["s"]["N"])
                    changes[key].append({n: v for n, v in record.items() if "Image" in n})
            for key, seen in changes.items():
                self.expect(f"the changes of {key}", seen, self._changes[key][: len(seen)])
            if all(len(changes[key]) == len(made) for key, made in self._changes.items()):
                return
