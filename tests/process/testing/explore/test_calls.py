"""`--anel-explore` judges a run by how the test's calls end, and repeats a call that has failed."""

import pytest

from tests.process.kit.exploring import run_pytest, values

APPLICATION = """
import base64, json, logging, os
import fastapi, flask, redis, redis.asyncio
from redis.backoff import NoBackoff
from redis.retry import Retry

store = redis.Redis.from_url(os.environ["REDIS_URL"], retry=Retry(NoBackoff(), 0))

class ShopError(Exception):
    pass

def transfer(cents):
    store.decrby("ana", cents)
    store.incrby("rui", cents)

def transfer_atomically(order):
    cents = order.pop("cents")
    store.pipeline().decrby("ana", cents).incrby("rui", cents).execute()

async def transfer_later(cents):
    async with redis.asyncio.Redis.from_url(os.environ["REDIS_URL"]) as client:
        await client.decrby("ana", cents)
        await client.incrby("rui", cents)

def numbered():
    return next(tickets), store.hget("shelf", "tea")

def leased():
    if not store.set("lock", 1, nx=True, ex=30):
        raise ShopError("busy")
    store.set("done", 1)

def crashing():
    try:
        return store.hget("shelf", "tea")
    except redis.RedisError as error:
        raise ShopError(error.message)

def raising_later():
    try:
        return store.hget("shelf", "tea")
    except redis.RedisError:
        pass
    raise ShopError("try again")

def remove():
    try:
        store.delete("shelf")
    except redis.RedisError:
        return False
    return True

def peek():
    try:
        return store.eval("return redis.call('hget', KEYS[1], 'tea')", 1, "shelf")
    except redis.RedisError:
        return None

def work():
    count = 0
    while store.lpop("jobs"):
        count += 1
    logging.warning("did %d jobs", count)

def page(table):
    answer = table.scan()
    key = answer.get("LastEvaluatedKey")
    token = key and base64.b64encode(json.dumps(key).encode()).decode()
    return {"statusCode": 200, "body": json.dumps({"items": answer["Items"], "next": token})}

def page_and_key(table):
    answer = table.scan()
    return answer["Items"], answer.get("LastEvaluatedKey")

def first_page(table):
    return table.scan()["Items"]

site, api = flask.Flask("site"), fastapi.FastAPI()

@site.put("/tea")
def put_tea():
    store.hset("shelf", "tea", "black")
    return ""

@site.get("/tea")
def get_tea():
    try:
        return store.hget("shelf", "tea")
    except redis.RedisError:
        flask.abort(404)

@site.get("/crash")
def crash():
    return crashing()

@api.post("/transfer")
def post_transfer():
    transfer(5)

@api.put("/tea")
def put_tea_in_a_thread():
    store.hset("shelf", "tea", "black")

def add(key):
    try:
        store.incr(key)
    except redis.ConnectionError:
        store.incr(key)
    print(f"{key} is {int(store.get(key))}")

def visit():
    add("visits")

def charge():
    add("owed")
"""
TESTS = """
import asyncio, json, unittest
import boto3, pytest, shop
from fastapi.testclient import TestClient
from shop import store

@pytest.fixture(autouse=True)
def shelf():
    store.hset("shelf", "tea", "green")

@pytest.fixture
def table():
    table = boto3.resource("dynamodb").create_table(
        TableName="notes",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    for name in "ab":
        table.put_item(Item={"id": name})
    return table

def test_half_done():
    shop.transfer(5)
    assert store.mget("ana", "rui") == [b"-5", b"5"]

def test_half_done_in_a_coroutine():
    asyncio.run(shop.transfer_later(5))
    assert store.mget("ana", "rui") == [b"-5", b"5"]

def test_half_done_in_a_thread():
    TestClient(shop.api, raise_server_exceptions=False).post("/transfer")
    assert store.mget("ana", "rui") == [b"-5", b"5"]

def test_atomic():
    shop.transfer_atomically({"cents": 5})
    assert store.mget("ana", "rui") == [b"-5", b"5"]

def test_lease():
    shop.leased()

def test_crash():
    assert shop.crashing() == b"green"

def test_crash_behind_500():
    assert shop.site.test_client().get("/crash").text == "green"

def test_own_exception():
    assert shop.raising_later() == b"green"

def test_500():
    shop.site.test_client().put("/tea")
    assert store.hget("shelf", "tea") == b"black"

def test_500_from_a_thread():
    TestClient(shop.api, raise_server_exceptions=False).put("/tea")
    assert store.hget("shelf", "tea") == b"black"

def test_404():
    assert shop.site.test_client().get("/tea").text == "green"

def test_equal_calls_in_a_loop():
    assert all([shop.remove() for _ in range(2)])

class Tidy(unittest.TestCase):
    def tearDown(self):
        shop.remove()

    def test_equal_request_in_tear_down(self):
        with self.subTest("shelf"):
            self.assertTrue(shop.remove())

def test_script_that_reads():
    assert shop.peek() == b"green"

def test_log_of_a_worker(caplog):
    store.rpush("jobs", "a")
    shop.work()
    lines = caplog.messages
    assert lines == ["did 1 jobs"]

def test_encoded_cursor(table):
    assert len(json.loads(shop.page(table)["body"])["items"]) == 2

def test_cursor(table):
    items, _ = shop.page_and_key(table)
    assert len(items) == 2

def test_dropped_cursor(table):
    assert len(shop.first_page(table)) == 2
"""
SHARED = """
import pytest, shop

@pytest.mark.parametrize("name", ["visit", "charge"])
def test_once(name):
    getattr(shop, name)()
    assert shop.store.mget("visits", "owed").count(b"1") == 1
"""
HANDLERS = """
import warnings, redis
from shop import store

def guarded(function):
    def inner():
        try:
            return function()
        except redis.ConnectionError as error:
            warnings.warn("the store is away")
            raise RuntimeError(error.text)
    return inner

@guarded
def put():
    store.set("pen", 1)

@guarded
def look():
    warnings.warn("look is deprecated")
    return store.get("pen")

def buy():
    store.set("seen", 1)
    store.decrby("credits", 3)
    store.set("order", 1)
    store.set("receipt", 1)
"""
TESTS_OF_HANDLERS = """
import handlers

def test_both():
    handlers.put()
    handlers.look()

def test_one():
    handlers.look()

def test_buy():
    handlers.buy()
    assert handlers.store.get("credits") == b"-3"
"""
FINDINGS = {
    "test_half_done": "INCRBY:rui:1:dropped",
    "test_half_done_in_a_coroutine": "INCRBY:rui:1:dropped",
    "test_half_done_in_a_thread": "INCRBY:rui:1:dropped",
    "test_crash": "HGET:shelf:1:dropped",
    "test_crash_behind_500": "HGET:shelf:1:dropped",
    "test_404": "HGET:shelf:1:dropped",
    "test_script_that_reads": "EVAL:shelf:1:dropped",
    "test_dropped_cursor": "Scan:notes:1:short",
}


@pytest.fixture
def run(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\nanel_redis_ports = none")
    (tmp_path / "shop.py").write_text(APPLICATION)

    def run(tests, *flags):
        (tmp_path / "test_shop.py").write_text(tests)
        return run_pytest(tmp_path, tmp_path, "--anel", "--anel-pairs=0", *flags)

    return run


def failure_of(case):
    return " ".join(case.findtext("failure", "").split())


def test_only_a_call_that_hides_crashes_or_leaves_half_its_work_is_blamed(run, capfd):
    cases = run(TESTS, "--anel-explore")
    found = {name: values(case, "anel_replay") for name, case in cases.items()}
    assert {name: found[name] for name in cases if failure_of(cases[name]) or found[name]} == {
        name: [fault] for name, fault in FINDINGS.items()
    }
    assert values(cases["test_atomic"], "anel_repeated") == ["3"]
    assert "ends with ConnectionError and is made again" in failure_of(cases["test_half_done"])
    assert "handling of that error raises AttributeError" in failure_of(cases["test_crash"])
    assert "twice" not in failure_of(cases["test_script_that_reads"])
    assert "the test checks the worker's log" in " ".join(capfd.readouterr().out.split())

    cases = run(TESTS, "-k", "half_done or atomic", "--anel-replay=INCRBY:rui:1:dropped")
    assert "ends with the status 500 and" in failure_of(cases["test_half_done_in_a_thread"])


def test_the_summary_has_each_bug_once_at_its_line_and_no_warning_of_a_fault(
    run, tmp_path, capfd
):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    cases = run(TESTS_OF_HANDLERS, "--anel-explore")
    output = " ".join(capfd.readouterr().out.split())
    assert "Found 2 bugs." in output
    assert (
        "- the error handling at handlers.py:11 fails test_shop.py::test_both and 1" in output
    )
    assert "- SET at handlers.py:26 fails test_shop.py::test_buy" in output
    assert 'store.decrby("credits", 3)' in failure_of(cases["test_buy"])
    assert ("look is deprecated" in output, "the store is away" in output) == (True, False)

    # The entry of one request does not stand for its handler.
    baseline, inner = tmp_path / "anel-baseline.txt", "handlers.py::guarded.<locals>.inner"
    put = (
        f'handlers.py::put SET:dropped store.set("pen", 1) <- {inner} return function() <- test'
    )
    baseline.write_text(put)
    run(TESTS_OF_HANDLERS, "--anel-explore", "--anel-update-baseline", "-knot buy")
    assert baseline.read_text().splitlines() == [
        put,
        f"{inner} handler raise RuntimeError(error.text)",
    ]
    assert "No test failed by 1 fault" in capfd.readouterr().out


def test_a_first_try_that_only_read_is_not_said_to_have_left_writes_behind(run):
    tests = (
        TESTS
        + """
def test_only_read():
    shop.tickets = iter(range(1, 9))
    assert shop.numbered() == (1, b"green")
"""
    )
    cases = run(tests, "--anel-explore", "-k", "only_read or (half_done and coroutine)")
    assert "has only read" in failure_of(cases["test_only_read"])
    assert "left something behind" not in failure_of(cases["test_only_read"])
    assert "left something behind" in failure_of(cases["test_half_done_in_a_coroutine"])


def test_a_search_without_requests_does_not_ask_for_a_flag_that_it_has(run, capfd):
    run("def test_nothing(): pass", "--anel-explore", "--anel-races")
    output = " ".join(capfd.readouterr().out.split())
    assert output.count("do not replace their clients with mocks") == 2


def test_the_callers_of_a_shared_line_are_told_apart(run, tmp_path, capfd):
    baseline = tmp_path / "anel-baseline.txt"
    run(SHARED, "--anel-explore", "--anel-update-baseline", "-kvisit")
    helper = "shop.py::add INCRBY:closed store.incr(key)"
    assert baseline.read_text().splitlines()[1:] == [
        f'{helper} <- shop.py::visit add("visits") <- test'
    ]
    capfd.readouterr()
    cases = run(SHARED, "--anel-explore")
    assert [name for name in cases if failure_of(cases[name])] == ["test_once[charge]"]
    output = capfd.readouterr().out
    assert ("owed is 2" in output, "owed is 1" in output) == (True, False)

    baseline.write_text(helper)
    assert all(map(failure_of, run(SHARED, "--anel-explore").values()))
    assert "and run --anel-update-baseline" in " ".join(capfd.readouterr().out.split())

    baseline.unlink()
    run(SHARED, "--anel-explore")
    assert "Found 2 bugs." in capfd.readouterr().out
