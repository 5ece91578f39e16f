"""Each workload of `anel chaos` trusts a sound ring, and catches one that loses writes."""

import asyncio
from contextlib import suppress
from uuid import uuid4

import pytest

from anel import testing
from anel.chaos.links.link import Failed
from anel.chaos.run import WORKLOADS
from anel.chaos.workloads.conditional import Conditional
from anel.chaos.workloads.dynamodb_bank import DynamoDbBank
from anel.chaos.workloads.kafka import Kafka
from anel.chaos.workloads.objects import Objects
from anel.chaos.workloads.plain import Plain
from anel.chaos.workloads.queue import Queue
from anel.chaos.workloads.redis_bank import RedisBank
from anel.chaos.workloads.view import View
from anel.chaos.workloads.workload import Site
from tests.kit import planted_bugs as bugs
from tests.kit import planted_losses as losses

TURNS = 15
RUNS_MAX = 8
REPLICATION = "{'class': 'SimpleStrategy', 'replication_factor': 3}"


@pytest.fixture(scope="module")
def ring():
    with testing.cluster(3, store="memory") as ring:
        yield ring


def judged(kind, ring, turns=TURNS):
    """Let each client of a workload succeed so many times, and return the workload, judged."""
    doors = [node.address(kind.door) for node in ring.nodes]
    workload = kind(Site(doors, f"chaos_{uuid4().hex[:8]}", 1, REPLICATION))

    async def live(turn):
        served = 0
        while served < turns:
            with suppress(Failed):  # A member of a group is told to join again.
                await turn()
                served += 1

    async def play():
        try:
            async with asyncio.timeout(300):
                await asyncio.gather(*map(live, await workload.prepare()))
                await workload.judge()
                await workload.clean_up()
        finally:
            await workload.close()

    asyncio.run(play())
    return workload


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr("anel.chaos.workloads.queue.VISIBILITY_S", 1)
    monkeypatch.setattr("anel.chaos.workloads.kafka.MEMBERS", 1)


@pytest.mark.parametrize("kind", WORKLOADS)
def test_a_sound_ring_gets_no_complaint(kind, ring):
    workload = judged(kind, ring)
    assert workload.judgement.complaints == []
    assert workload.acknowledged


@pytest.mark.parametrize(
    ("kind", "plant", "complaint"),
    [
        (Plain, losses.plain_write_is_lost, "older than"),
        (View, losses.plain_write_is_lost, "older than"),
        (RedisBank, losses.part_of_a_transaction_is_lost, "money is not conserved"),
        (RedisBank, losses.part_of_a_transaction_is_lost, "not applied exactly once"),
        (DynamoDbBank, losses.part_of_a_transaction_is_lost, "money is not conserved"),
        (DynamoDbBank, losses.dynamodb_transaction_is_lost, "not applied exactly once"),
        (Queue, losses.message_is_lost, " lost s"),
        (Queue, losses.message_is_lost, " lost f"),
        (Objects, losses.object_is_lost, "key copy-"),
        (Kafka, losses.batch_is_lost, "where the log has"),
        (Kafka, losses.committed_offset_is_lost, "lost a committed offset"),
    ],
)
def test_a_planted_loss_is_caught(kind, plant, complaint, ring, monkeypatch):
    plant(monkeypatch.setattr)
    # The order of the clients decides which writes are lost, so one run may spare the wanted kind.
    complaints = (
        each for _ in range(RUNS_MAX) for each in judged(kind, ring).judgement.complaints
    )
    assert any(complaint in each for each in complaints)


@pytest.mark.parametrize(
    ("kind", "plant", "complaint"),
    [
        (Queue, bugs.deletion_is_ignored, "after its deletion"),
        (Conditional, bugs.redis_keys_are_never_deleted, "key chaos_"),
        (Objects, bugs.conditions_are_ignored, "key key-"),
        (Kafka, bugs.first_batch_is_not_stored, "lost or moved"),
        (Kafka, bugs.commits_are_dropped, "lost a committed offset"),
    ],
)
def test_a_bug_of_the_storms_is_caught(kind, plant, complaint, ring, monkeypatch):
    plant(monkeypatch)
    complaints = (
        each for _ in range(RUNS_MAX) for each in judged(kind, ring).judgement.complaints
    )
    assert any(complaint in each for each in complaints)


def test_a_workload_without_an_acknowledged_write_is_bad(ring):
    assert judged(Plain, ring, turns=0).judgement.complaints == ["no write was acknowledged"]
