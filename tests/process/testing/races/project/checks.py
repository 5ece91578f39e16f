"""Tests of `app` and `web`. Those with "racy" in their id must fail under --anel-races."""

import asyncio
import os
import unittest

import app
import boto3
import django.db
import django.test
import httpx
import pytest
import redis.asyncio
import web
from fastapi.testclient import TestClient

URL = os.environ["REDIS_URL"]


@pytest.fixture
def store():
    with redis.Redis.from_url(URL) as client:
        yield client


@pytest.fixture
def anyio_backend():
    return "asyncio"


def named(racy, right):
    cases = [pytest.param(name, id=f"racy-{name}") for name in racy.split()]
    return pytest.mark.parametrize("name", [*cases, *right.split()])


@named(
    "count count_decorated count_or_forget count_after_setnx charge_once_or_crash announce "
    "create_or_500",
    "count_under_redis_lock count_under_thread_lock count_with_retries count_or_report "
    "count_unless_busy sweep_unless_running charge_once enqueue cached acquire register "
    "create_or_503",
)
def test_plain(store, name):
    getattr(app, name)(store)


@pytest.mark.anyio
@named("count_async count_in_task", "count_under_task_lock")
async def test_async_client(name):
    async with redis.asyncio.from_url(URL) as store:
        assert await getattr(app, name)(store) == 1


@named("count_blocking count_in_thread", "count_blocking_under_task_lock")
def test_coroutine_with_plain_client(store, name):
    assert asyncio.run(getattr(app, name)(store)) == 1


@named("count", "count_under_redis_lock")
def test_flask(store, name):
    with web.flask_app(store).test_client() as client:
        client.set_cookie("user", "ana")
        assert client.post(f"/{name}").json == {"number": 1, "user": "ana"}


@named("count count_or_report", "count_with_retries")
def test_django(store, name):
    web.django_app(store)
    with django.db.connection.cursor() as cursor:
        cursor.execute("CREATE TABLE IF NOT EXISTS users AS SELECT 'ana' AS name")
    assert django.test.Client().post(f"/{name}").json() == {"number": 1, "user": "ana"}


@named(
    "thread/count thread/count_or_report blocking/count_blocking task/count_async",
    "thread/count_under_thread_lock blocking/count_blocking_under_task_lock "
    "task/count_under_task_lock",
)
def test_fastapi(store, name):
    with TestClient(web.fastapi_app(store, URL)) as client:
        assert client.post(f"/{name}").json() == 1


@pytest.mark.anyio
@named("thread/count task/count_async", "task/count_under_task_lock")
async def test_httpx(store, name):
    transport = httpx.ASGITransport(web.fastapi_app(store, URL))
    async with httpx.AsyncClient(transport=transport, base_url="http://test") as client:
        assert (await client.post(f"/{name}")).json() == 1


def test_racy_token(store):
    assert app.token_of(store, "ana") == app.token_of(store, "ana")


def test_racy_gap(store):
    store.rpush("names", "old")
    app.rebuild(store, ["ana"])
    assert app.names(store) == [b"ana"]


def test_racy_total(store):
    store.mset({"left": 1, "right": 0})
    app.transfer(store)
    assert app.total(store) == 1


def test_racy_upload():
    s3 = boto3.client("s3")
    s3.create_bucket(Bucket="logs")
    s3.put_object(Bucket="logs", Key="log", Body=b"")
    app.append_line(s3, b"line\n")


class TestOrders(unittest.TestCase):
    def setUp(self):
        store = self.enterContext(redis.Redis.from_url(URL))
        self.orders = app.Orders(store)

    def test_racy_calls_with_a_random_id(self):
        order = self.orders.create()
        assert self.orders.cancel(order)
        assert not self.orders.ship(order)


class TestSetUp(unittest.TestCase):
    def setUp(self):
        app.count(self.enterContext(redis.Redis.from_url(URL)))

    def test_only_set_up(self):
        pass


@named("redeem redeem_decorated redeem_nested", "remove_code remove_decorated")
def test_deletion(store, name):
    store.set("code", 1)
    getattr(app, name)(store)


def test_signal_handler(store):
    app.serve(store)


def test_blocking_pop_as_a_lock(store):
    store.rpush("free", 1)
    app.count_under_list_lock(store)


def test_times_and_random_values(store):
    app.post(store, "one")
    app.post(store, "two")


def test_a_stage_of_one_record(store):
    app.work(store)
    assert app.status(store) == b"done"


def test_object_of_one_request(store):
    app.Draft(store).save()


def test_changed_object_of_a_library(store):
    app.use_up(store, django.test.RequestFactory().get("/", tries=5))


def test_changed_argument(store):
    app.consume(store, {"weight": 2})
