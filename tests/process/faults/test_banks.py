"""A bank on Redis and one on DynamoDB do business on one ring, whose nodes are killed in turn."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Event
from typing import NamedTuple

import pytest

from tests.process.kit.dynamodb_bank import DynamoDbBank
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.kills import kill_and_return
from tests.process.kit.live_ring import AS_USERS_HAVE_THEM, all_are_up, started
from tests.process.kit.redis_bank import RedisBank
from tests.process.kit.waiting import wait_until

NODES = 3
SECONDS = by_length(0, 60)
KILLS_MIN = by_length(1, 6)


class Banks(NamedTuple):
    redis: RedisBank
    dynamodb: DynamoDbBank


def do_business_under_kills(up, banks):
    is_over, visits = Event(), [visit for bank in banks for visit in bank.visits]

    def repeat(visit):
        while not is_over.is_set():
            visit()

    def wait_for_transfers():
        goals = [bank.next_goal() for bank in banks]
        wait_until(lambda: all(goal() for goal in goals) or any(it.done() for it in business))

    began, kills = time.monotonic(), 0
    with ThreadPoolExecutor(len(visits)) as pool:
        business = [pool.submit(repeat, visit) for visit in visits]
        try:
            wait_for_transfers()
            while kills < KILLS_MIN or time.monotonic() - began < SECONDS:
                kill_and_return(up, kills % NODES, by_command=False)
                wait_for_transfers()
                kills += 1
        finally:
            is_over.set()
            for each in business:
                each.result()
    tell(f"banks: {time.monotonic() - began:.0f} s, {kills} kills")


@pytest.fixture(scope="module")
def banks(tmp_path_factory):
    data = tmp_path_factory.mktemp("banks") / "data"
    with started(data, NODES, variables=AS_USERS_HAVE_THEM) as up, ExitStack() as stack:
        wait_until(lambda: all_are_up(up))
        banks = Banks(RedisBank(up, NODES, stack), DynamoDbBank(up, NODES, stack))
        do_business_under_kills(up, banks)
        yield banks


def test_transfers_keep_their_sum_while_nodes_are_killed(banks):
    banks.redis.judge()


def test_a_bank_stays_serializable_while_nodes_are_killed(banks):
    banks.dynamodb.judge()
