"""A publish filters and copies its messages in slices, however many subscriptions there are."""

import json
from functools import partial
from types import SimpleNamespace

import pytest

from anel.doors.aws.sns import filters, publishing
from anel.doors.aws.sns.topics import Context, Subscription, Topic
from anel.doors.aws.sqs.commands import Message, Reply, Sent
from tests.kit.turns import Turns


def publish(turns, bodies, subscriptions, attributes):
    """Return how many messages each queue has got."""
    sends = []

    async def run(queue, command):
        sends.append(len(command.entries))
        return Reply(results=[Sent("", 0)] * len(command.entries))

    broker = SimpleNamespace(ring=SimpleNamespace(backend=turns), run=run)
    caller = SimpleNamespace(endpoint="", arn=lambda *names: "")
    queues = (f"arn:aws:sqs:us-east-1:000000000000:q{n}" for n in range(subscriptions))
    topic = Topic({}, {}, {arn: Subscription(arn, attributes) for arn in queues})
    notifications = [
        publishing._Notification(Message(body, {}, ""), publishing._Route({}, {}, ""), {})
        for body in bodies
    ]
    context = Context(broker, caller, bytes)
    turns.finish(partial(publishing._deliver, context, "t", topic, notifications))
    return sends


@pytest.mark.parametrize(
    ("bodies", "most"), [(["x"], 100), (["x"] * 10, 130), (["x" * 250_000], 9)]
)
def test_copies_are_sent_in_slices_by_their_number_and_size(monkeypatch, bodies, most):
    turns = Turns()
    turns.count_calls(monkeypatch, publishing._Notification, "entry_for")
    assert publish(turns, bodies, 100, {}) == [len(bodies)] * 100
    assert max(turns.work) == most


@pytest.mark.parametrize(("values", "most"), [(1, 10), (190, 1)])
def test_filters_run_in_slices_by_the_comparisons_that_they_may_make(monkeypatch, values, most):
    turns = Turns()
    turns.count_calls(monkeypatch, filters, "matches")
    policy = json.dumps({"a": list(range(100))})
    attributes = {"FilterPolicy": policy, "FilterPolicyScope": "MessageBody"}
    assert len(publish(turns, [json.dumps({"a": [0] * values})] * 10, 1, attributes)) == 1
    assert max(turns.work) == most
