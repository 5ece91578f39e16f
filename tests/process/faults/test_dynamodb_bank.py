"""The bank of the DynamoDB storm with boto3, while each node in turn is killed with -9."""

import asyncio
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import cycle
from random import Random
from threading import Event, Lock

from botocore import xform_name
from botocore.config import Config
from botocore.exceptions import ClientError, ConnectionError, HTTPClientError

from anel.simulation.checkers.bank import Result
from anel.simulation.workloads import dynamodb_bank as bank
from tests.kit import aws
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.kills import kill_and_return
from tests.process.kit.live_ring import AS_USERS_HAVE_THEM, all_are_up, started
from tests.process.kit.waiting import wait_until

NODES = 3
CUSTOMERS = 4
ACCOUNTS = bank.account_keys(12)
SECONDS = by_length(0, 60)
KILLS_MIN = by_length(1, 6)
TRIES = 6
RETRYING = aws.CONFIG.merge(Config(retries={"total_max_attempts": TRIES}))


class Customer:
    """Sends each try of boto3 to the next node, as a load balancer would."""

    def __init__(self, urls, stack):
        self._urls = cycle(urls)
        self._retrying = self._connect(stack, "dynamodb", RETRYING)
        self._once = self._connect(stack, "dynamodb", aws.CONFIG)
        self._streams = self._connect(stack, "dynamodbstreams", RETRYING)
        self._tries = []
        self.table_exists = self._retrying.exceptions.ResourceInUseException

    def _connect(self, stack, service, config):
        client = aws.connect(next(self._urls), service, config=config)
        client.meta.events.register("before-send", self._balance)
        return stack.enter_context(closing(client))

    def _balance(self, request, **_):
        request.url = next(self._urls)
        self._tries.append(request.url)

    def call(self, operation, parameters, *, retries=True):
        method = xform_name(operation)
        client = self._retrying if hasattr(self._retrying, method) else self._streams
        return getattr(client if retries else self._once, method)(**parameters)

    def send(self, request, parameters, keys, *, retries):
        self._tries = request.through  # Here it lists the nodes by their URLs.
        try:
            response = self.call(request.operation, parameters, retries=retries)
            bank.record_success(request, keys, response)
        except ClientError as error:
            code = error.response["Error"]["Code"]
            if code in bank.CANCELLED:
                bank.record_cancellation(request, error.response)
            elif code not in ("InternalServerError", "ThrottlingException"):
                raise
        except (ConnectionError, HTTPClientError):
            pass  # The outcome is unknown.
        self._tries = []
        if request.result is not Result.UNKNOWN:
            request.ended_ns = time.monotonic_ns()


class History(bank.Customers):
    accounts = ACCOUNTS

    def __init__(self):
        self.requests = []
        self.is_over = Event()
        self._lock = Lock()

    def _now_ns(self):
        return time.monotonic_ns()

    def _record(self, operation):
        with self._lock:
            return super()._record(operation)

    async def _send(self, request, parameters, keys, tries):
        tries[0].send(request, parameters, keys, retries=len(tries) > 1)

    def count(self, operation):
        return Counter(each.result for each in self.requests if each.operation == operation)

    def wait_for_transfers(self, count):
        wanted = self.count("TransactWriteItems")[Result.DONE] + count
        wait_until(lambda: self.count("TransactWriteItems")[Result.DONE] >= wanted)


def do_business(customer, history, random):
    while not history.is_over.is_set():
        asyncio.run(history.visit(random, lambda: [customer] * TRIES))


def test_a_bank_stays_serializable_while_nodes_are_killed(tmp_path):
    history = History()
    with (
        started(tmp_path / "data", NODES, variables=AS_USERS_HAVE_THEM) as up,
        ExitStack() as stack,
    ):
        wait_until(lambda: all_are_up(up))
        urls = [f"http://127.0.0.1:{up.port(node, 'aws')}/" for node in range(NODES)]
        auditor, *customers = (Customer(urls, stack) for _ in range(CUSTOMERS + 1))
        for table in bank.TABLES:
            with suppress(auditor.table_exists):  # An earlier try may have made it.
                auditor.call("CreateTable", bank.table_definition(table))
        began, kills = time.monotonic(), 0
        with ThreadPoolExecutor(CUSTOMERS) as pool:
            business = [
                pool.submit(do_business, customer, history, Random(seed))
                for seed, customer in enumerate(customers)
            ]
            try:
                history.wait_for_transfers(20)
                while kills < KILLS_MIN or time.monotonic() - began < SECONDS:
                    kill_and_return(up, kills % NODES, by_command=False)
                    history.wait_for_transfers(20)
                    kills += 1
            finally:
                history.is_over.set()
                for each in business:
                    each.result()
        seconds = time.monotonic() - began
        # This waits for the last locks. The last outboxes reach their streams a little later.
        read = partial(history.read, "TransactGetItems", ACCOUNTS, [auditor] * TRIES)
        wait_until(lambda: asyncio.run(read()).seen)

        def audit():
            call = partial(asyncio.to_thread, auditor.call)
            return asyncio.run(bank.audit(call, ACCOUNTS, history.requests))

        wait_until(lambda: not audit(), showing=audit)
    retried = sum(len(request.through) > 1 for request in history.requests)
    counts = "; ".join(
        f"{operation}: "
        + ", ".join(f"{n} {result}" for result, n in history.count(operation).items())
        for operation in ("TransactWriteItems", "TransactGetItems", "UpdateItem", "GetItem")
    )
    tell(f"DynamoDB bank: {seconds:.0f} s, {kills} kills, {retried} calls retried; {counts}")
    assert retried
