"""Ordinary tests: each makes one call after the other, and passes."""

import asyncio
import json

import boto3
import pytest
from club import (
    accounts,
    charts,
    journal,
    manifests,
    profiles,
    projects,
    runs,
    secrets,
    sessions,
    slots,
)
from redis.asyncio import Redis


def test_secret(redis):
    client = secrets.create_app(redis).test_client()
    link = client.post("/secrets", data={"text": "1234"}).json["link"]
    assert client.post(link).text == "1234"
    assert client.post(link).status_code == 404


def test_slots(redis_url):
    async def enter_three_times():
        async with Redis.from_url(redis_url) as redis:
            assert await slots.enter(redis, "ana")
            assert await slots.enter(redis, "ana")
            assert not await slots.enter(redis, "ana")

    asyncio.run(enter_three_times())


def test_log_out(redis_url):
    async def come_and_go():
        async with Redis.from_url(redis_url) as redis:
            session = await sessions.log_in(redis, "ana")
            assert await sessions.visit(redis, session) == "ana"
            await sessions.log_out(redis, session)
            assert await sessions.visit(redis, session) is None

    asyncio.run(come_and_go())


def test_profile(create_table):
    table = create_table("profiles", "id")
    table.put_item(Item={"id": "ana", "name": "Ana", "city": "Porto"})
    profiles.rename(table, "ana", "Ana Reis")
    profiles.move(table, "ana", "Braga")
    assert table.scan()["Items"] == [{"id": "ana", "name": "Ana Reis", "city": "Braga"}]


def test_projects(create_table):
    table = create_table("projects", "user", "id")
    assert projects.create(table, "ana", "garden")
    assert projects.create(table, "ana", "kitchen")
    assert not projects.create(table, "ana", "roof")


def test_charts(s3):
    s3.put_object(Bucket="club", Key="index.json", Body="[]")
    charts.push(s3, "web", b"one")
    charts.push(s3, "mail", b"two")
    assert json.load(s3.get_object(Bucket="club", Key="index.json")["Body"]) == ["mail", "web"]


def test_manifest(s3):
    assert manifests.submit(s3, "chess", b"first")
    assert not manifests.submit(s3, "chess", b"second")


def test_sign_up(anel_cql):
    anel_cql.execute("CREATE TABLE emails (email text PRIMARY KEY, id uuid)")
    anel_cql.execute("CREATE TABLE accounts (id uuid PRIMARY KEY, email text)")
    accounts.sign_up(anel_cql, "ana@example.org")
    with pytest.raises(ValueError, match="is taken"):
        accounts.sign_up(anel_cql, "ana@example.org")


def test_journal(anel_cql):
    anel_cql.execute(
        "CREATE TABLE events (stream text, number int, event text, PRIMARY KEY (stream, number))"
    )
    assert journal.append(anel_cql, "cart-7", "opened") == 1


def test_run(create_table):
    table, queue = (
        create_table("runs", "id"),
        boto3.resource("sqs").create_queue(QueueName="work"),
    )
    table.put_item(Item={"id": "run-7", "state": "waiting"})
    runs.start(table, queue, "run-7")
    assert [message.body for message in queue.receive_messages(MaxNumberOfMessages=10)] == [
        "run-7"
    ]
