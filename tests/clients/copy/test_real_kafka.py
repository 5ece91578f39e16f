"""Under test: `anel copy` and the MirrorMaker recipe, between real Kafka and a ring of three."""

import re
import time
from random import Random

import pytest

from tests.clients.copy.kit import jvm, kafka_data, processes
from tests.clients.copy.kit.command import copy, findings
from tests.clients.copy.kit.kafka_data import DAY_MS, TIMEOUT_S, Cluster
from tests.clients.copy.kit.processes import run_copy
from tests.kit.kafka import Wire, checked
from tests.kit.kafka_groups import Member
from tests.process.kit.evidence import by_length
from tests.process.kit.waiting import wait_until
from tools.source import ROOT

RECORDS = by_length(150_000, 300_000)
HEALTHY = "No data is missing or changed|agree"
MIRRORING_MS = 600_000  # MirrorMaker copies positions once a minute.


@pytest.fixture(scope="module")
def broker():
    with jvm.kafka() as port:
        yield Cluster(port)


@pytest.fixture
def kafka(broker):
    broker.clear()
    return broker


@pytest.fixture
def ring(request, tmp_path):
    is_secured = getattr(request, "param", "") == "logins and TLS"
    with processes.ring(tmp_path, is_secured=is_secured) as up:
        yield Cluster(up.port(0, "kafka"), is_secured and processes.authority(up))


def copy_with_kills(source, target):
    for partition in (0, 1):
        run = run_copy(
            source.url(), target.url(), kill_when=lambda n=partition: target.end("many", n) > 1
        )
        assert run.status == -9, run.output
    assert sum(target.end("many", n) for n in range(3)) < RECORDS
    run = run_copy(source.url(), target.url())
    assert run.status == 0, run.output


@pytest.mark.parametrize("ring", ["open", "logins and TLS"], indirect=True)
def test_the_hard_cases_move_in_and_out_through_kills(kafka, ring):
    kafka_data.fill(kafka)
    kafka_data.fill_many(kafka, "many", RECORDS)
    wanted = kafka.snapshot()
    assert wanted["trimmed"]["retention.ms"] == str(30 * DAY_MS)  # The broker's default.
    assert len(wanted["transactions", 0][0]) == 15
    copy_with_kills(kafka, ring)
    assert ring.snapshot() == wanted
    kafka.clear()
    copy_with_kills(ring, kafka)
    assert kafka.snapshot() == wanted


def test_what_cannot_move_is_named(kafka, ring):
    kafka.create("large", 1, {"max.message.bytes": str(30 << 20)})
    kafka.send("large", [b"before", Random(0).randbytes(20 << 20), b"after"])
    kafka.create("old", 1, {"retention.ms": str(DAY_MS)})
    old = {"value": b"old", "timestamp": int(1000 * time.time()) - 30 * DAY_MS}
    kafka.send("old", [b"new", old])  # Kafka keeps a segment as long as its newest record.
    kafka.create("open")
    producer = kafka.producer({"transactional.id": "open", "transaction.timeout.ms": 600_000})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce("open", b"uncommitted", partition=0)
    producer.flush(TIMEOUT_S)

    large, transaction = findings(copy(kafka.url(), ring.url(), exits=1), "not copied")
    producer.abort_transaction(TIMEOUT_S)
    assert re.match("topic large: partition 0 is incomplete: .*too large", large)
    assert transaction == "topic open: partition 0 has an open transaction at the source"
    assert ring.end("large") == 1
    assert ring.snapshot(["old"]) == kafka.snapshot(["old"])

    (withheld,) = findings(copy(ring.url("old"), kafka.url("back"), exits=1), "not copied")
    assert withheld.startswith(f"topic old, retention.ms={DAY_MS}: the target might delete")
    assert kafka.settings("back")["retention.ms"] == "-1"
    assert kafka.records("back") == kafka.records("old")


def test_a_group_with_the_empty_id_is_named_and_the_others_move(kafka, ring):
    kafka.create("t")
    kafka.send("t", [b"1", b"2"])
    kafka.commit("shop", "t", 1)
    with Wire(("127.0.0.1", int(kafka.address.rpartition(":")[2]))) as wire:
        checked(Member(wire, "").commit("t", 1))
    (found,) = findings(copy(kafka.url(), ring.url(), exits=1), "not copied")
    assert found == "group : Broker: Invalid group.id"
    assert ring.positions("t")[0] == {"shop": (1, "")}


def test_ten_times_the_records_need_less_than_half_as_much_memory_again(kafka, ring):
    peaks_bytes = []
    for count in (by_length(40_000, 100_000), by_length(400_000, 1_000_000)):
        topic = f"of-{count}"
        kafka_data.fill_many(kafka, topic, count)
        run = run_copy(kafka.url(topic), ring.url())
        assert run.status == 0, run.output
        assert f"Copied {count:,} records and compared {count:,}." in run.output
        print(
            f"{count:,} records copied and compared in {run.took_s:.1f} s, with "
            f"{run.cpu_s:.1f} s of CPU and {run.peak_bytes >> 20} MiB"
        )
        peaks_bytes.append(run.peak_bytes)
    assert peaks_bytes[1] < 1.5 * peaks_bytes[0]


def recipe(kafka, ring):
    page = (ROOT / "docs/howto/come-from-kafka.md").read_text("utf-8")
    (settings,) = re.findall(r"```properties\n(.+?)```", page, re.DOTALL)
    assert "anel copy --compare-only kafka://KAFKA:9092 kafka://NODE:9092" in page
    return settings.replace("KAFKA:9092", kafka.address).replace("NODE:9092", ring.address)


def check(kafka, ring):
    output = run_copy("--compare-only", kafka.url(), ring.url()).output
    print(output)
    return output


def test_the_check_of_the_mirror_maker_recipe_passes_after_a_healthy_move(kafka, ring):
    kafka_data.fill(kafka)
    kafka.delete("timeless")  # MirrorMaker would give its record a time.
    kafka_data.fill_many(kafka, "many", RECORDS // 10)
    # A busy MirrorMaker translates only the positions at a partition's end.
    groups = ("finished", "connect-sink")  # By default it would skip the second.
    for group in groups:
        kafka.commit(group, "many", kafka.end("many"))
    ends = {"many": kafka.end("many"), "trimmed": 60, "compressible.replica": 3}
    with jvm.mirror_maker(recipe(kafka, ring)):
        wait_until(
            lambda: (
                all(ring.end(topic) == end for topic, end in ends.items())
                and all(
                    ring.positions("many")[0].get(it) == (ends["many"], "") for it in groups
                )
            ),
            within_ms=MIRRORING_MS,
            showing=lambda: check(kafka, ring),
        )
    assert findings(check(kafka, ring)) == ["topic __settings: missing at the target"]
    copy(kafka.url("__settings"), ring.url())
    output = check(kafka, ring)
    assert re.search(HEALTHY, output.splitlines()[-1])
    assert "topic trimmed: retention.ms is 604800000 at the target" in output
    topics = [name for name in kafka.topics() if not name.startswith("mm2-")]
    originals, copies = kafka.snapshot(topics), ring.snapshot(topics)
    for name in (each for each in originals if isinstance(each, tuple)):
        assert copies[name][0] == originals[name][0], name


def test_the_check_of_the_mirror_maker_recipe_fails_after_a_kill(kafka, ring):
    kafka_data.fill_many(kafka, "many", RECORDS)
    with jvm.mirror_maker(recipe(kafka, ring)):
        wait_until(lambda: ring.end("many") > 0, within_ms=MIRRORING_MS)
    assert sum(ring.end("many", n) for n in range(3)) < RECORDS
    output = check(kafka, ring)
    assert not re.search(HEALTHY, output.splitlines()[-1])
    assert any("on are missing at the target" in line for line in findings(output))
