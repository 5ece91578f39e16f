"""The shards of functions are spread over the nodes, and a move repeats and reorders nothing."""

from collections import Counter
from functools import partial

import msgspec
import pytest

from anel.config import FunctionConfig
from anel.doors.aws.dynamodb.operations import tables
from anel.functions import leases
from anel.functions.balance import Balancer
from anel.functions.function import Result
from anel.functions.runner import Runner
from anel.functions.shard_poller import ShardPoller
from anel.simulation.ring import SimulatedRing
from anel.simulation.workloads.aws_sdk import Sdk
from anel.simulation.world import World

CALL_MS = 700
SETTLE_MS = 8_000
KEYS = "abcdefghijklmnopqrstuvwxyz"  # Enough for every shard to have records.


class Handler:
    """Takes a while for each call, and notes the records at its start."""

    def __init__(self, env, seen, output):
        self._env, self._seen = env, seen

    def invoke(self, request_id, event, done, client_context):
        for record in msgspec.json.decode(event)["Records"]:
            item = record["dynamodb"]["NewImage"]
            self._seen.setdefault(item["k"]["S"], []).append(int(item["n"]["N"]))
        return self._env.set_timer(CALL_MS, lambda: done(Result())).cancel

    def close(self):
        pass


class Shards:
    """Three nodes, and a table whose stream has some shards."""

    def __init__(self, monkeypatch, shards):
        new_stream = tables.new_stream
        monkeypatch.setattr(
            tables,
            "new_stream",
            lambda *given, **named: msgspec.structs.replace(
                new_stream(*given, **named), shards=shards
            ),
        )
        self.world = World(3)
        self.ring = SimulatedRing(self.world, 3)
        self.ring.start_all()
        self.world.run(3_000)
        self.sdk, self.runners, self.seen = Sdk(self.ring), {}, {}
        table = {
            "TableName": "items",
            "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
            "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        }
        self.sdk.succeed("CreateTable", table)

    def run_on(self, index, *names):
        machine = self.ring.machines[index]
        sources = self.sdk.door_of(machine).sources
        backend, node = sources.broker.ring.backend, machine.settings.node
        runner = self.runners[index] = Runner(backend, {"aws": sources}, node, "", bytes)
        for name in names:
            config = FunctionConfig("app.handler", "dynamodb:items")
            runner.add(name, config, partial(Handler, machine.env, self.seen))

    def held(self, name=None):
        """Count the shards that each node polls, of one function or of all."""
        counts = Counter(
            index
            for index, runner in self.runners.items()
            for function in runner.functions.values()
            for poller in function.pollers
            if name in (None, function.name) and isinstance(poller, ShardPoller)
        )
        return [counts[index] for index in self.runners]

    def write(self, number):
        for key in KEYS:
            item = {"k": {"S": key}, "n": {"N": str(number)}}
            self.sdk.succeed("PutItem", {"TableName": "items", "Item": item})


def records_seen_while_shards_move(monkeypatch):
    shards = Shards(monkeypatch, 7)
    shards.run_on(0, "f")
    shards.world.run(1_000)
    assert shards.held() == [7]
    for number in range(16):
        shards.write(number)
        shards.world.run(CALL_MS / 2)
        if number in (1, 2):
            shards.run_on(number, "f")
    shards.world.run(SETTLE_MS)
    assert sorted(shards.held()) == [2, 2, 3]
    return list(shards.seen.values())


def test_later_nodes_get_their_share_and_each_record_is_handled_once_and_in_order(monkeypatch):
    assert records_seen_while_shards_move(monkeypatch) == [list(range(16))] * len(KEYS)


def test_a_handover_within_a_call_would_be_noticed(monkeypatch):
    monkeypatch.setattr(ShardPoller, "stop", ShardPoller.close)
    assert records_seen_while_shards_move(monkeypatch) != [list(range(16))] * len(KEYS)


def test_functions_of_one_shard_are_spread_and_then_nobody_asks(monkeypatch):
    shards = Shards(monkeypatch, 1)
    for index in range(3):
        shards.run_on(index, *"uvwxyz")
        shards.world.run(SETTLE_MS)
    assert shards.held() == [2, 2, 2]
    for runner in shards.runners.values():
        monkeypatch.setattr(runner._balancer._calls, "tell", lambda *told: pytest.fail(told))
    shards.world.run(SETTLE_MS)


def test_each_function_is_spread_over_the_nodes_that_have_it(monkeypatch):
    shards = Shards(monkeypatch, 6)
    for index, names in enumerate(("fg", "f", "fg")):
        shards.run_on(index, *names)
        shards.world.run(SETTLE_MS)
    assert (shards.held("f"), shards.held("g")) == ([2, 2, 2], [3, 0, 3])


def test_a_shard_that_is_given_to_a_dead_node_comes_back(monkeypatch):
    shards = Shards(monkeypatch, 2)
    shards.run_on(0, "f")
    shards.world.run(1_000)
    monkeypatch.setattr(Balancer, "announce", lambda *_: shards.ring.crash(1))
    shards.run_on(1, "f")
    assert shards.world.run(SETTLE_MS, lambda: shards.held() == [1, 0])
    assert shards.world.run(2 * leases.LEASE_MS, lambda: shards.held() == [2, 0])
