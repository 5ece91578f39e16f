"""Under test: `anel copy` of a Kafka topic through connections that break or stall."""

import gc
import time
from contextlib import ExitStack, suppress
from itertools import count

import pytest
from click.testing import CliRunner
from confluent_kafka import KafkaException

from anel.cli.copy import kafka_server, kafka_topic, kafka_wire
from anel.cli.copy.command import copy as command
from anel.cli.failures import CommandFailed
from anel.doors.kafka.apis.configs import DESCRIBE_CONFIGS, TOPIC
from anel.testing.local_ring import LocalRing
from tests.clients.copy.kit.breaking import Breaker, Fault, kafka_request
from tests.clients.copy.kit.command import copy
from tests.kit.kafka import Wire, checked
from tests.kit.kafka_groups import Member
from tests.process.kit.waiting import wait_until

NOW_MS = int(1000 * time.time())
# A key recurs, so a comparison of last values would overlook repeated records.
RECORDS = [(b"%d" % (number % 2), b"%d" % number) for number in range(5)]
SETTINGS = {"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"}
METADATA = "m" * 104
_names = count()


class Side:
    """A node, which the test reads without any library, and the proxy in front of it."""

    def __init__(self, wire, breaker):
        self.wire, self.breaker = wire, breaker

    def url(self, topic):
        return "kafka://{}:{}/{}".format(*self.breaker.address, topic)

    def content(self, topic):
        """Return the records, aborted ones too, the group's unread ones, and some settings."""
        records = self.wire.read(topic)
        offset, metadata = Member(self.wire, "shop").all_committed().get((topic, 0), (0, None))
        unread = [each.value for each in records if each.offset >= offset]
        resources = [{"type": TOPIC, "name": topic, "keys": [*SETTINGS, "retention.bytes"]}]
        (shown,) = self.wire.ask(DESCRIBE_CONFIGS, resources=resources)["resources"]
        settings = {each["name"]: each["value"] for each in checked(shown)["configs"]}
        return [each[1:] for each in records], unread, metadata, settings


@pytest.fixture(scope="module")
def sides(long_node_timeouts):
    def side():
        ring = stack.enter_context(LocalRing(1, replication=1, durability="none"))
        address = ring.nodes[0].address("kafka")
        breaker = stack.enter_context(Breaker(address, kafka_request))
        return Side(stack.enter_context(Wire(address)), breaker)

    with ExitStack() as stack:
        source, target = side(), side()
        source.wire.create("t", **SETTINGS)
        source.wire.append("t", *RECORDS, time_ms=NOW_MS)
        wait_until(
            lambda: not Member(source.wire, "shop").commit("t", 3, 0, METADATA)["error_code"]
        )
        yield source, target


def unfinished(target):
    """Return a new topic, as an interrupted copy leaves it."""
    topic = target.wire.create(f"copy-{next(_names)}", **kafka_topic._HOLDING)
    target.wire.append(topic, *RECORDS[:2], time_ms=NOW_MS)
    return topic


def agrees_with_short_timeouts(*urls):
    """Run a copy that gives up a request after a moment, and the command after three seconds."""
    options = kafka_server._client_options
    hasty = {"socket.timeout.ms": 500, "api.version.request.timeout.ms": 500}
    hasty |= {"reconnect.backoff.ms": 10, "retry.backoff.ms": 10}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(kafka_server, "_client_options", lambda each: options(each) | hasty)
        patch.setattr(kafka_server, "REPLY_TIMEOUT_S", 3)
        patch.setattr(kafka_server, "CONNECT_TIMEOUT_S", 1)
        patch.setattr(kafka_server, "_RETRY_S", 0.01)
        patch.setattr(kafka_wire, "_SILENCE_MS", 500)
        patch.setattr(kafka_wire, "_WRITE_MS", 500)
        with suppress(CommandFailed):
            return "agree" in CliRunner().invoke(command, urls, catch_exceptions=False).output
    return False


@pytest.mark.parametrize(
    ("broken", "fault", "is_continued"),
    [
        ("source", Fault.LOST_REQUEST, True),  # It is only read, so a lost reply is the same.
        ("source", Fault.STALL, True),
        ("target", Fault.LOST_REQUEST, True),
        ("target", Fault.STALL, True),
        ("target", Fault.LOST_REPLY, True),
        ("target", Fault.LOST_REPLY, False),
    ],
    ids=lambda value: getattr(value, "name", value),
)
def test_no_broken_request_makes_a_copy_agree_with_a_difference(
    sides, broken, fault, is_continued
):
    source, target = sides
    breaker = (source if broken == "source" else target).breaker
    wanted, agreed = source.content("t"), 0
    for number in count():
        if number % 20 == 0:  # A process can have only a thousand clients, closed or not.
            gc.collect()
        topic = unfinished(target) if is_continued else f"copy-{next(_names)}"
        urls = source.url("t"), target.url(topic)
        breaker.arm(fault, number)
        has_agreed = agrees_with_short_timeouts(*urls)
        breaker.fault = None
        if not has_agreed:
            copy(*urls)
        agreed += has_agreed
        breaker.release()
        assert target.content(topic) == wanted, (number, breaker.broken)
        target.wire.delete(topic)
        if breaker.broken is None:
            break
    print(f"{agreed} of {number + 1} copies have agreed without a second run")
    assert number > 20
    assert agreed


@pytest.mark.parametrize("is_early", [True, False], ids=["during the next run", "after it"])
def test_a_held_batch_of_an_earlier_run_is_refused(sides, monkeypatch, is_early):
    def hold_a_batch(request):
        is_produce = request[4:6] == bytes(2)
        return fault_for(request) if is_produce else None

    def end_the_run(*words):
        with suppress(KafkaException):
            produce(*words)
        raise CommandFailed("killed")

    def release_and_produce(*words):
        target.breaker.release()
        produce(*words)

    source, target = sides
    topic, fault_for = f"copy-{next(_names)}", target.breaker.fault_for
    produce = kafka_wire.Wire.produce
    urls = source.url("t"), target.url(topic)
    target.breaker.arm(Fault.STALL, 0)
    with monkeypatch.context() as patch:
        patch.setattr(target.breaker, "fault_for", hold_a_batch)
        patch.setattr(kafka_wire.Wire, "produce", end_the_run)
        patch.setattr(kafka_wire, "_WRITE_MS", 500)
        with pytest.raises(CommandFailed, match="killed"):
            copy(*urls)
    if is_early:
        monkeypatch.setattr(kafka_wire.Wire, "produce", release_and_produce)
    assert "refuses the transactional id" not in copy(*urls)
    target.breaker.release()
    assert target.content(topic) == source.content("t")
