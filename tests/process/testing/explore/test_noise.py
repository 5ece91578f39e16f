"""What `--anel-explore` does not call a bug, and how a team accepts the rest."""

import pytest

from tests.process.kit.waiting import HANG_SECONDS

pytest_plugins = ["pytester"]

APPLICATION = """
import logging, redis

def count(client):
    return client.incr("n")

def store(client, on_error):
    try:
        client.set("name", "Ana")
    except redis.RedisError:
        logging.exception("not stored")
        return on_error
    return "stored"

def name(client):
    return client.hget("user", "name")

def answer(client):
    try:
        return {"status": 200, "name": name(client)}
    except redis.RedisError:
        return {"status": 503}

def name_or_nothing(client):
    try:
        return client.hget("user", "name")
    except redis.RedisError:
        logging.exception("no name")
        return None

def greet(client, greeted):
    try:
        greeted.append(name(client))
    except redis.RedisError:
        logging.exception("no greeting today")

def take(queue):
    return [each.body for each in queue.receive_messages(MaxNumberOfMessages=2)]

def remember(client):
    try:
        client.set("page", "html", ex=60)
    except redis.RedisError:
        pass

def save(table, city):
    table.put_item(Item={"id": "rui", "city": city})

def city(table):
    return table.get_item(Key={"id": "rui"}).get("Item", {}).get("city")

def move(table):
    save(table, "Porto")
    return city(table)

def shout(table):
    save(table, str(city(table)).upper())

class Worker:
    def work(self, queue, done):
        messages = queue.receive_messages(WaitTimeSeconds=1)
        for message in messages:
            done.add(message.body)
            self.note(queue)
            message.delete()
        return len(messages)

    def note(self, queue):
        queue.meta.client.send_message(QueueUrl=queue.url + "-log", MessageBody="done")
"""
CONFTEST = """
import boto3, pytest, redis

@pytest.fixture
def client(anel_ring):
    with redis.Redis(*anel_ring.nodes[0].address("resp")) as client:
        client.hset("user", "name", "Ana")
        yield client

@pytest.fixture
def table(anel_aws):
    return boto3.resource("dynamodb").create_table(
        TableName="people",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
"""
QUIET = """
import threading, unittest, boto3, pytest, shop

class SetUpTest(unittest.TestCase):
    @pytest.fixture(autouse=True)
    def connect(self, client):
        self.client = client

    def setUp(self):
        shop.count(self.client)

    def test_set_up(self):
        self.assertEqual(self.client.get("n"), b"1")

def test_thread_of_a_library(client):
    thread = threading.Thread(target=client.incr, args=["n"])
    thread.start()
    thread.join()
    assert client.get("n") == b"1"

def test_write_reports_in_its_result(client):
    result = shop.store(client, on_error=None)
    text = str(result)
    assert text == "stored"

def test_read_reports_in_its_result(client):
    assert shop.answer(client)["status"] == 200

def test_logged_read(client):
    greeted = []
    shop.greet(client, greeted)
    assert greeted == [b"Ana"]

@pytest.mark.anel_accept("refused", "persistent", "lost", "reordered")
def test_messages_stay_queued(anel_aws):
    queue = boto3.resource("sqs").create_queue(QueueName="jobs")
    queue.send_messages(Entries=[{"Id": each, "MessageBody": each} for each in "ab"])
    assert sorted(shop.take(queue)) == ["a", "b"]
    assert shop.take(queue) == []

def test_cache(client):
    shop.remember(client)
    assert client.get("page") == b"html"

@pytest.mark.anel_accept("refused", "persistent", "lost", "closed")
def test_getter(table):
    shop.save(table, "Porto")
    assert shop.city(table) == "Porto"
"""
LOUD = """
import pytest, shop

def test_swallowed_write(client):
    result = shop.store(client, on_error="stored")
    assert result == "stored"
    found = client.get("name")
    assert found == b"Ana" or result is None

def test_swallowed_read(client):
    assert shop.name_or_nothing(client) == b"Ana"

@pytest.mark.anel_accept("refused", "persistent", "lost", "closed")
class TestStale:
    def test_in_one_call(self, table):
        assert shop.move(table) == "Porto"

    def test_stored(self, table):
        shop.save(table, "Porto")
        shop.shout(table)
        assert table.scan()["Items"][0]["city"] == "PORTO"
"""
WORKED = """
import boto3, pytest, shop

@pytest.fixture
def queue(anel_aws):
    sqs = boto3.resource("sqs")
    sqs.create_queue(QueueName="jobs-log")
    queue = sqs.create_queue(QueueName="jobs")
    queue.send_message(MessageBody="a")
    return queue

@pytest.mark.anel_replay("SendMessage:jobs-log:1:crashed")
def test_message_comes_again(queue):
    work, done = shop.Worker().work, set()
    work(queue, done)
    assert queue.attributes["ApproximateNumberOfMessagesNotVisible"] == "0"
    log = boto3.resource("sqs").get_queue_by_name(QueueName="jobs-log")
    assert int(log.attributes["ApproximateNumberOfMessages"]) == 1

@pytest.mark.anel_replay("DeleteMessage:jobs:1:crashed")
def test_result_of_the_second_run(queue):
    assert shop.Worker().work(queue, set()) == 1
"""
COUNTED = """
import pytest, shop

@pytest.mark.parametrize("number", range(2))
def test_count(client, number):
    assert shop.count(client) == 1
"""


@pytest.fixture
def run(pytester):
    pytester.makeini("[pytest]\nanel_nodes = 1")
    pytester.makeconftest(CONFTEST)
    pytester.makepyfile(shop=APPLICATION)

    def run(*arguments):
        result = pytester.runpytest_subprocess(
            "--anel-pairs=0", *arguments, timeout=HANG_SECONDS
        )
        return result.parseoutcomes(), " ".join(result.stdout.str().split())

    return run


def test_only_what_the_application_hides_or_gets_wrong_is_a_bug(pytester, run):
    pytester.makepyfile(test_quiet=QUIET, test_loud=LOUD)
    outcomes, text = run("--anel-explore", "-rf")
    assert (outcomes["passed"], outcomes["failed"]) == (8, 4)
    assert "FAILED test_quiet.py" not in text
    for expected in (
        "is refused with LOADING on every try: redis-py tried 11 times, and "
        "shop.name_or_nothing(client) is None, not b'Ana'.",
        "This is no finding, since a cache may ignore its errors.",
        "This is no finding, since only the test sees the outdated answer",
        "This is no finding, since the application logs that error",
        "This is no finding, since what was not received stays in its queue",
        "Found 3 bugs.",
    ):
        assert expected in text


def test_a_worker_that_has_died_gets_its_message_again(pytester, run):
    pytester.makepyfile(test_worker=WORKED)
    outcomes, text = run()
    assert (outcomes["passed"], outcomes["failed"]) == (1, 1)
    assert "test_message_comes_again fails when its 1st SendMessage on jobs-log" in text
    assert '["ApproximateNumberOfMessages"]) is 2, not 1.' in text


def test_a_baseline_accepts_known_findings_wherever_their_lines_move(pytester, run):
    pytester.makepyfile(test_count=COUNTED)
    outcomes, text = run("--anel-explore", "--anel-update-baseline", "-n1")
    assert (outcomes["passed"], "Added 1 fault to anel-baseline.txt." in text) == (2, True)
    baseline = pytester.path / "anel-baseline.txt"
    known = 'shop.py::count INCRBY:closed return client.incr("n") <- test'
    assert baseline.read_text().splitlines()[1:] == [known]

    baseline.write_text(f"# A page counter.\n{known}\nshop.py::gone GET:dropped x\n")
    new = "\ndef add(client):\n    return client.incr('n')\n"
    pytester.makepyfile(shop=new + APPLICATION, test_add=COUNTED.replace("count", "add"))
    outcomes, text = run("--anel-explore")
    assert (outcomes["passed"], outcomes["failed"]) == (2, 2)
    for expected in (
        "Found 1 bug.",
        "test_add[1] fails by the same bug as an earlier test: INCRBY at shop.py:2.",
        "Left out 1 failing fault that anel-baseline.txt lists.",
        "lists: - shop.py::gone GET:dropped x",
    ):
        assert expected in text
