"""A damaged or missing part file costs that part, on real processes (CORRECTNESS 35)."""

import shutil
import time
from random import Random

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.acceptance.ring import Ring
from tests.acceptance.samples.aws import client
from tests.acceptance.samples.kafka import wire
from tests.kit.kafka import checked, records_in
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.waiting import wait_until

BUCKET = {"Bucket": "photos"}


def body(name):
    return Random(name).randbytes(66_000)


def file_of(ring, node, name):
    piece = body(name)[:64]
    try:
        files = list(ring.data.glob(f"node{node}/store/live/parts/*/*.part"))
        return next((file for file in files if piece in file.read_bytes()), None)
    except FileNotFoundError:  # The node has just removed one.
        return file_of(ring, node, name)


def flip(ring, node, name):
    file = file_of(ring, node, name)
    data = bytearray(file.read_bytes())
    data[data.index(body(name)[:64])] ^= 1
    file.write_bytes(data)


def upload(clients, names):
    s3 = client(clients, "s3")
    s3.create_bucket(**BUCKET)
    for name in names:
        s3.put_object(**BUCKET, Key=name, Body=body(name))
    return s3


def download(s3, name):
    return s3.get_object(**BUCKET, Key=name)["Body"].read()


@pytest.mark.parametrize("nodes", by_length([3], [3, 5]))
def test_a_ring_with_a_flipped_bit_on_every_node_heals_and_no_client_fails(tmp_path, nodes):
    names = [f"photo{number}" for number in range(30)]
    with Ring(tmp_path / "data", nodes, has_roles=False) as ring:

        def holders(name):
            return [node for node in ring.members if file_of(ring, node, name)]

        with ring.clients() as clients:
            upload(clients, names)
        wait_until(lambda: all(len(holders(name)) == 3 for name in names))
        for node in holders(names[0])[:2]:  # This object is left with a single copy.
            file_of(ring, node, names[0]).unlink()
        others = iter(names[1:])
        for node in ring.members:
            flip(ring, node, next(name for name in others if node in holders(name)))
        for node in ring.members:
            with ring.clients(node) as clients:
                s3 = client(clients, "s3")
                assert all(download(s3, name) == body(name) for name in names)
        wait_until(lambda: all(len(holders(name)) == 3 for name in names))
        wait_until(lambda: not any(ring.metric(it, "anel_parts_lost") for it in ring.members))
        assert (
            sum(ring.metric(it, "anel_parts_damaged_total") for it in ring.members) == nodes + 2
        )
        assert not list(ring.data.glob("node*/store/damaged-*"))

        # A refill brings the parts as files too.
        count = ring.metric(1, "anel_part_files")
        ring.kill(1)
        (ring.data / "node1/store/live/synced").unlink()
        ring.start(1)
        wait_until(lambda: ring.metric(1, "anel_part_files") == count)


def test_a_lone_node_names_what_it_has_lost_until_that_is_deleted_or_written_again(tmp_path):
    with Ring(tmp_path / "data", 1, has_roles=False) as ring:
        with ring.clients() as clients:
            upload(clients, ["lost", "sound"])
            clients.http("PUT", "/files/report", body("report"))
            wire(clients).create("events", segment_bytes=800)
            wire(clients).append("events", body("record"))
            wait_until(lambda: file_of(ring, 0, "record"))
            wire(clients).append("events", body("later"))
            wait_until(lambda: file_of(ring, 0, "later"))
        ring.anel("stop", 0)
        flip(ring, 0, "lost")
        for name in ("report", "record"):
            file_of(ring, 0, name).unlink()
        ring.anel("start", 0)
        with ring.clients() as clients:
            s3, kafka = client(clients, "s3"), wire(clients)
            with pytest.raises((ClientError, BotoCoreError)) as failure:
                download(s3, "lost")
            assert download(s3, "sound") == body("sound")
            assert not kafka.fetch("events", 0)["records"]
            assert records_in(checked(kafka.fetch("events", 1))["records"])[0].value == body(
                "later"
            )
            names = "file report; offsets 0 to 0 in partition 0 of Kafka topic events; s3://photos/lost"
            wait_until(
                lambda: names in str(ring.status(0)["problems"]),
                showing=lambda: ring.status(0)["problems"],
            )
            tell(f"{failure.value}\n{ring._run('status').stdout}")
            s3.delete_object(**BUCKET, Key="lost")
            clients.http("PUT", "/files/report", body("report"))
            checked(kafka.delete_records("events", 1))
            wait_until(lambda: ring.metric(0, "anel_parts_lost") == 0)


def lose_folder_and_get_it_back(ring, s3, names):
    """Remove the parts of node 1 while it runs, and use it as a client until they are back."""
    wait_until(lambda: ring.metric(1, "anel_part_files") == len(names))
    shutil.rmtree((ring.data / "node1/store/live/parts").rename(ring.data.parent / "gone"))
    began, random, read = time.monotonic(), Random(1), []

    def is_whole():
        for name in random.sample(names, 2):
            assert download(s3, name) == body(name)
            s3.put_object(**BUCKET, Key="small", Body=name)
            read.append(name)
        found = ring.metric(1, "anel_parts_damaged_total")
        return found == len(names) and not ring.metric(1, "anel_parts_lost")

    wait_until(is_whole, within_ms=120_000 + 60 * len(names))
    seconds = time.monotonic() - began
    tell(
        f"{len(names)} parts came back in {seconds:.0f} s, beside {len(read)} reads and writes"
    )
    assert len(list(ring.data.glob("node1/store/live/parts/*/*.part"))) == len(names)
    assert not list(ring.data.glob("node*/store/damaged-*"))
    assert all(each["state"] == "up" for each in ring.status(0)["nodes"])


def test_a_node_that_loses_its_folder_of_parts_gets_them_back_and_no_client_fails(tmp_path):
    names = [f"photo{number}" for number in range(by_length(120, 20_000))]
    with Ring(tmp_path / "data", 3, has_roles=False) as ring, ring.clients(1) as clients:
        lose_folder_and_get_it_back(ring, upload(clients, names), names)


def test_a_node_that_leaves_replaces_bad_copies_and_the_command_names_what_has_none(tmp_path):
    with Ring(tmp_path / "data", 2, has_roles=False) as ring:
        with ring.clients() as clients:
            upload(clients, ["rotten", "lost"])
        wait_until(lambda: all(ring.metric(it, "anel_part_files") == 2 for it in (0, 1)))
        for node, name in ((0, "rotten"), (0, "lost"), (1, "lost")):
            flip(ring, node, name)
        done = ring._run("leave", 1)
        tell(done.stderr + done.stdout)
        assert done.returncode == 0
        assert "no node has a sound copy of a part of s3://photos/lost" in done.stderr
        assert "rotten" not in done.stderr
        with ring.clients() as clients:
            assert download(client(clients, "s3"), "rotten") == body("rotten")
