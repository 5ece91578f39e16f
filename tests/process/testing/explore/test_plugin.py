"""`pytest --anel-explore` and `anel explore`, in a user's project."""

import json
import shlex
import sys
from xml.etree import ElementTree

import pytest

from tests.process.kit.up_process import anel
from tests.process.kit.waiting import HANG_SECONDS

pytest_plugins = ["pytester"]

APPLICATION = """
import time
import redis

class ShopError(Exception):
    pass

def count(client):
    return client.incr("n")

def take(client):
    if not client.set("lock", 1, nx=True):
        raise ShopError("locked")

def wait_for(client):
    while not client.set("lock", 1, nx=True):
        time.sleep(0.01)

def count_or_raise(client):
    try:
        return count(client)
    except redis.RedisError:
        raise ShopError("try later")

def take_or_retry(client):
    try:
        take(client)
    except redis.ConnectionError:
        take(client)

async def count_later(client):
    return await client.incr("n")
"""
CONFTEST = """
import pytest, redis
from redis.backoff import NoBackoff
from redis.retry import Retry

@pytest.fixture
def client(anel_ring):
    with redis.Redis(*anel_ring.nodes[0].address("resp")) as client:
        yield client

@pytest.fixture
def impatient(anel_ring):
    with redis.Redis(*anel_ring.nodes[0].address("resp"), retry=Retry(NoBackoff(), 0)) as client:
        yield client
"""
EXPLORED = """
import asyncio, concurrent.futures, itertools, pytest, redis.asyncio, shop

def test_assertion(client):
    client.incr("n")
    assert shop.count(client) == 2

def test_exception(client):
    shop.take(client)

def test_exception_of_a_retry(impatient):
    shop.take_or_retry(impatient)

def test_surfaced(impatient):
    assert shop.count_or_raise(impatient) == 1

@pytest.mark.anel_accept("INCRBY:closed")
def test_accepted(client):
    assert shop.count(client) == 1

def test_own_requests(client):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(client.incr, "n")
    assert client.incr("n") == 2

def test_asyncio(anel_ring):
    async def main():
        host, port = anel_ring.nodes[0].address("resp")
        async with redis.asyncio.Redis(host=host, port=port) as client:
            await asyncio.gather(client.incr("n"))
            return await shop.count_later(client)
    assert 2 == asyncio.run(main())

runs = itertools.count()

def test_once(client):
    shop.count(client)
    assert next(runs) == 0

class TestInstances:
    def test_new_instance(self, client):
        assert not vars(self)
        self.count = shop.count(client)

def test_no_ring():
    pass

def test_broken(client):
    assert False
"""
REPLAYED = """
import socket, pytest, shop

@pytest.mark.anel_replay("INCRBY:n:1:closed")
def test_bug(client):
    assert shop.count(client) == 1

@pytest.mark.anel_replay("INCRBY:n:1:dropped")
def test_no_bug_and_no_hooks(client):
    assert shop.count(client) == 1
    assert "sendall" not in vars(socket.socket)

@pytest.mark.anel_replay("INCRBY:n:1:closed")
def test_surfaced(impatient):
    assert shop.count(impatient) == 1

@pytest.mark.anel_replay("INCRBY:n:2:closed")
def test_outdated(client):
    shop.count(client)

@pytest.mark.anel_replay("INCRBY")
def test_misspelt(client):
    pass

@pytest.mark.anel_replay("SET:lock:1:closed")
def test_hang(client):
    shop.wait_for(client)
"""


@pytest.fixture
def run(pytester):
    pytester.makeini("[pytest]\nanel_nodes = 1")
    pytester.makeconftest(CONFTEST)
    pytester.makepyfile(shop=APPLICATION)

    def run(*arguments):
        result = pytester.runpytest_subprocess(*arguments, timeout=HANG_SECONDS)
        return result, " ".join(result.stdout.str().split())

    return run


def test_bugs_are_told_from_surfaced_errors_also_through_xdist(pytester, run):
    pytester.makepyfile(test_shop=EXPLORED)
    result, text = run("--anel-explore", "--anel-pairs=0", "-n1", "-v", "--junitxml=junit.xml")
    result.assert_outcomes(passed=6, failed=5)
    closed = "is run but its connection closes before the reply"
    for expected in (
        f"test_assertion fails when its 2nd INCRBY on n (shop.py:8) {closed}: redis-py retried, "
        "and shop.count(client) is 3, not 2.",
        f"test_exception fails when its 1st SET on lock (shop.py:11) {closed}: redis-py retried, "
        "and the test raises ShopError: locked.",
        "test_exception_of_a_retry fails by the same bug as an earlier test: SET at shop.py:11.",
        "- SET at shop.py:11 fails test_shop.py::test_exception and 1 other test",
        f"test_asyncio fails when its 2nd INCRBY on n (shop.py:31) {closed}",
        "asyncio.run(main()) is 3, not 2.",
        "test_surfaced: INCRBY:n:1:closed surfaces as ShopError",
        "test_once passed once, but then failed without any fault",
        "Anel explored 9 tests",
        "Found 3 bugs.",
        "Left out 1 accepted fault.",
        "In 1 test, no request came from the application.",
    ):
        assert expected in text
    case = ElementTree.parse(pytester.path / "junit.xml").find(".//*[@name='test_assertion']")
    properties = {each.get("name"): each.get("value") for each in case.iter("property")}
    assert (properties["anel_replay"], properties["anel_bugs"]) == ("INCRBY:n:2:closed", "1")
    assert case.find("failure").text.startswith("test_assertion fails when")

    command = case.find("failure").text.partition("Replay it:")[2].splitlines()[0]
    result, text = run(*shlex.split(command)[1:])
    result.assert_outcomes(failed=1)
    assert "test_assertion fails when its 2nd INCRBY on n (shop.py:8) is run" in text


def test_markers_replay_their_faults_in_an_ordinary_run(pytester, run):
    pytester.makepyfile(test_shop=REPLAYED)
    result, text = run("-k", "not hang")
    result.assert_outcomes(passed=2, failed=3)
    assert "test_bug fails when its 1st INCRBY on n (shop.py:8) is run" in text
    assert "test_outdated made no request that INCRBY:n:2:closed could strike" in text
    assert "invalid fault 'INCRBY'" in text


def test_a_test_that_hangs_is_interrupted(pytester, run):
    pytester.makepyfile(test_shop=REPLAYED)
    result, text = run("-k", "hang", "--anel-timeout=5")
    result.assert_outcomes(failed=1)
    assert "the test is still running after 5 s" in text


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--anel-explore", "--pdb"], "--anel-explore excludes"),
        (["--anel-replay", "GET:k:1:gone"], "invalid fault 'GET:k:1:gone'"),
    ],
)
def test_wrong_options_are_refused(run, arguments, message):
    result, _ = run(*arguments)
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    assert message in result.stderr.str()


# A client that sends a command again when its connection closes; it prints the reply.
CLIENT = """
import os, socket, sys
host, port = os.environ["RING_REDIS"].split(":")
reply = b""
while not reply:
    with socket.create_connection((host, int(port))) as connection:
        connection.sendall(sys.argv[1].encode() + b"\\r\\n")
        reply = connection.recv(100)
print(reply)
sys.exit(sys.argv[2].encode() not in reply)
"""


def explore(*arguments):
    return anel("explore", *arguments, within_s=HANG_SECONDS)


def test_a_command_is_explored_by_its_exit_code(tmp_path):
    (tmp_path / "client.py").write_text(CLIENT)
    client = [sys.executable, "-S", str(tmp_path / "client.py")]
    before, after = shlex.join([*client, "SET n 5", "OK"]), shlex.join([*client, "GET n", "6"])
    told = explore(
        "--json",
        "--pairs=0",
        "--before",
        before,
        "--after",
        after,
        *client,
        "INCR n",
        "",
    )
    (finding,) = json.loads(told.stdout)["findings"]
    assert (told.returncode, finding["replay"]) == (1, "INCR:n:1:closed")
    assert finding["text"].endswith("it was sent again, and --after exits with 1")

    told = explore("--replay", "INCR:n:1:closed", "--", *client, "INCR n", ":1")
    assert (told.returncode, "| b':2" in told.stdout) == (1, True)
    told = explore("--", *client, "INCR n", ":2")
    assert (told.returncode, "fails without any fault" in told.stderr) == (2, True)
