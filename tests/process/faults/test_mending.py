"""Lost parts and unnoticed damage meet backups, on real processes (CORRECTNESS 28)."""

import json
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from random import Random

import pytest

from anel.backup.targets.donors import Donors
from anel.backup.targets.repository import open_repository
from anel.cli.backup.restore_link import RestoreLink
from anel.cli.backup.sending import send
from anel.cli.options import ring_at
from anel.data import row
from anel.doors.kit.backups.rows import partition_prefix
from tests.acceptance.ring import Ring
from tests.acceptance.samples.aws import client
from tests.acceptance.samples.kafka import wire
from tests.kit.kafka import checked, records_in
from tests.kit.s3 import BUCKET as S3_BUCKET
from tests.kit.s3 import VARIABLES, s3_server
from tests.kit.targets import KEY
from tests.process.faults.test_damaged_parts import (
    BUCKET,
    body,
    download,
    file_of,
    flip,
    upload,
)
from tests.process.kit.evidence import tell
from tests.process.kit.up_process import anel
from tests.process.kit.waiting import wait_until


def run(*words, code=0):
    done = anel(*map(str, words), "--json")
    assert done.returncode == code, done.stdout + done.stderr
    return json.loads(done.stdout) if done.stdout else done.stderr


def back_up(ring, *target, code=0):
    return run("backup", "--data", ring.data, "--keep", 1, "--target", *target, code=code)


def lose(ring, *names):
    """Remove every copy of some parts, and restart the nodes, which have caches."""
    for name in names:
        wait_until(lambda: all(file_of(ring, node, name) for node in ring.members))  # noqa: B023
    for node in ring.members:
        ring.anel("stop", node)
        for name in names:
            file_of(ring, node, name).unlink()
    with ThreadPoolExecutor() as pool:  # No node is ready alone.
        list(pool.map(partial(ring.anel, "start"), ring.members))
    wait_until(lambda: all(ring.metric(it, "anel_parts_lost") for it in ring.members))


def problems(ring):
    return " ".join(ring.status(ring.members[0])["problems"])


@pytest.fixture(autouse=True)
def own_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))


@pytest.fixture
def target(request, tmp_path, monkeypatch):
    (tmp_path / "key").write_text(KEY)
    with ExitStack() as stack:
        words = [tmp_path / "target"]
        if "s3" in request.param:
            for name, value in VARIABLES.items():
                monkeypatch.setenv(name, value)
            words = [f"s3://{S3_BUCKET}/x", "--endpoint-url", stack.enter_context(s3_server())]
        yield words + ["--key-file", tmp_path / "key"] * ("encrypted" in request.param)


@pytest.mark.parametrize("target", ["folder", "encrypted-s3"], indirect=True)
def test_a_lost_part_is_named_kept_borrowed_and_mended(tmp_path, target):
    offsets = "offsets 0 to 0 in partition 0 of Kafka topic events"
    saved, never = ["file report", offsets, "s3://photos/saved"], "s3://photos/never"
    with Ring(tmp_path / "data", 1, has_roles=False) as ring:
        with ring.clients() as clients:
            upload(clients, ["saved"])
            clients.http("PUT", "/files/report", body("report"))
            wire(clients).create("events", segment_bytes=800)
            wire(clients).append("events", body("record"))
            wait_until(lambda: file_of(ring, 0, "record"))
            good = back_up(ring, *target)["name"]
            upload(clients, ["never"])
        lose(ring, "saved", "report", "record", "never")
        made = back_up(ring, *target, code=3)
        assert made["lacks_parts_of"] == sorted([*saved, never])
        assert [(each["reason"], each["names"]) for each in made["held"]] == [("parts", [good])]
        assert run("backup", "list", *target)["held"] == made["held"]
        assert "later backups lack some of the parts" in ring._run("status").stdout
        verified = run("backup", "verify", *target, code=3)["backups"]
        assert [each["lost"] for each in verified] == [[], [never]]
        local = run("backup", "--data", ring.data, "--to", tmp_path / "local", code=3)
        assert local["lacks_parts_of"] == made["lacks_parts_of"]

        restore = ("restore", *target, "--data", ring.data)
        assert never in run(*restore, "--replace", code=1)
        for name in (good, made["name"]):  # The refused restore has left its pins.
            run("backup", "unpin", *target, name)
        with ring.clients() as clients:
            client(clients, "s3").delete_object(**BUCKET, Key="never")
        wait_until(
            lambda: ring.metric(0, "anel_parts_lost") == len(saved)
        )  # No record is left.
        copy = run(*restore, "--bucket", "photos", "--key", "never", "--as", "copy", code=3)
        assert copy["lacks_parts_of"] == ["s3://copy/never"]
        wait_until(lambda: "s3://copy/never" in problems(ring), within_ms=20_000)
        run(*restore, "--topic", "events", "--as", "again")

        mended = back_up(ring, *target, "--mend", code=3)
        assert mended["not_mended"] == ["s3://copy/never"]
        assert mended["mended"] == saved
        with ring.clients() as clients:
            s3 = client(clients, "s3")
            assert download(s3, "saved") == body("saved")
            s3.delete_object(**BUCKET, Key="saved")
            wait_until(lambda: not file_of(ring, 0, "saved"))
            run(*restore, "--bucket", "photos", "--key", "saved")  # This backup still lacks it.
            assert download(s3, "saved") == body("saved")
            assert clients.http("GET", "/files/report").body == body("report")
            for topic in ("events", "again"):
                fetched = checked(wire(clients).fetch(topic, 0))["records"]
                assert records_in(fetched)[0].value == body("record")
            assert good in (last := back_up(ring, *target, code=3))["before_losses"]
            s3.delete_object(Bucket="copy", Key="never")
        assert back_up(ring, *target)["removed"] == sorted(
            [*last["before_losses"], last["name"]]
        )


def test_a_mend_beside_deletions_and_overwrites_brings_nothing_back(
    tmp_path, monkeypatch, capsys
):
    names = [
        "stays",
        "deleted-before",
        "deleted-during",
        "overwritten-before",
        "overwritten-during",
    ]
    with Ring(tmp_path / "data", 3, has_roles=False) as ring:
        with ring.clients() as clients:
            upload(clients, names)
        back_up(ring, tmp_path / "target")
        lose(ring, *names)
        wait_until(lambda: all(ring.status(it).get("is_ready") for it in ring.members))
        with ring.clients(1) as clients:
            s3, send_request = client(clients, "s3"), RestoreLink.send
            waiting = names[1:]

            def change(name):
                """Change an object, and wait until the ring has deleted its lost part."""
                lost = ring.metric(0, "anel_parts_lost")
                waiting.remove(name)
                if name.startswith("deleted"):
                    s3.delete_object(**BUCKET, Key=name)
                else:
                    s3.put_object(**BUCKET, Key=name, Body=b"new")
                wait_until(lambda: ring.metric(0, "anel_parts_lost") < lost)

            def send_late(link, request):
                """Change two objects after the backup, and two after their references were read."""
                for name in [name for name in waiting if name.endswith("before")]:
                    change(name)
                order = json.loads(request)
                for name in list(waiting) if order["do"] == "put" else ():
                    if body(name) in b64decode(order["records"][0][1]):
                        change(name)
                return send_request(link, request)

            monkeypatch.setattr(RestoreLink, "send", send_late)
            repository = open_repository(str(tmp_path / "target"), None, None)
            contact = ring_at(str(ring.data), None)[0]
            assert send(contact, repository, None, mends=True, as_json=True) == 0
            assert (waiting, json.loads(capsys.readouterr().out)["not_mended"]) == ([], [])
            listed = [each["Key"] for each in s3.list_objects_v2(**BUCKET)["Contents"]]
            assert {key: download(s3, key) for key in listed} == {
                "stays": body("stays"),
                "overwritten-before": b"new",
                "overwritten-during": b"new",
            }
            wait_until(
                lambda: [ring.metric(it, "anel_part_files") for it in range(3)] == [1] * 3
            )
            wait_until(lambda: not problems(ring))
            s3.delete_object(**BUCKET, Key="stays")
            wait_until(lambda: not any(ring.metric(it, "anel_part_files") for it in range(3)))


def test_a_loss_outlasts_its_node_and_a_twin_holds_its_parents_backup(tmp_path):
    target = tmp_path / "target"
    with Ring(tmp_path / "data", 1, has_roles=False) as ring:
        with ring.clients() as clients:
            upload(clients, ["lost"])
        good = back_up(ring, target)["name"]
        lose(ring, "lost")
        ring.anel("branch", tmp_path / "twin")
        with Ring(tmp_path / "twin", 1, has_roles=False) as twin:
            back_up(twin, target, code=3)
            with ring.clients() as clients:
                client(clients, "s3").delete_object(**BUCKET, Key="lost")
            assert back_up(ring, target)["before_losses"] == [good]
            twin.anel("add")
            twin.anel("leave", 0)
            twin.members = [1]
            wait_until(lambda: "s3://photos/lost" in problems(twin))
            assert "--mend" in twin._run("status").stdout
            assert back_up(twin, target, "--mend")["mended"] == ["s3://photos/lost"]
            wait_until(lambda: not problems(twin))


@pytest.mark.parametrize("suffix", [".sst", ".blob", ".log"])
def test_a_backup_holds_no_unnoticed_damage(tmp_path, suffix):
    target, value = (
        tmp_path / "target",
        Random(1).randbytes(40_000 if suffix == ".blob" else 900),
    )
    with Ring(tmp_path / "data", 1, has_roles=False) as ring:
        good = back_up(ring, target)["name"]
        with ring.clients() as clients:
            clients.redis().set("key", value)
        if suffix != ".log":
            ring.anel("stop", 0)
            ring.anel("start", 0)
        files = (ring.data / "node0/store/live/db").glob(f"*{suffix}")
        path = next(each for each in files if value[:64] in each.read_bytes())
        with path.open("r+b") as file:
            file.seek(file.read().rindex(value[:64]))
            file.write(bytes([value[0] ^ 1]))
        if suffix == ".log":  # The node still has those writes in memory.
            assert back_up(ring, target)["removed"] == [good]
        else:
            tell(back_up(ring, target, code=1))  # The node may find the damage first.
            wait_until(lambda: ring._run("status").returncode)
        run("restore", target, "--check", "--contact", "127.0.0.1:1")


def test_replace_deletes_nothing_if_a_local_backup_shares_the_damage_of_its_ring(tmp_path):
    with Ring(tmp_path / "data", 1, has_roles=False) as ring, ring.clients() as clients:
        s3 = upload(clients, ["damaged", "sound"])
        run("backup", "--data", ring.data, "--to", tmp_path / "local")
        flip(ring, 0, "damaged")
        refusal = run("restore", tmp_path / "local", "--data", ring.data, "--replace", code=1)
        assert "nothing was restored" in refusal
        assert download(s3, "sound") == body("sound")


def test_restored_parts_are_mended_but_none_whose_list_is_lost_too(tmp_path):
    target, unlisted = tmp_path / "target", "s3://photos/unlisted"
    with Ring(tmp_path / "data", 1, has_roles=False) as ring:
        with ring.clients() as clients:
            upload(clients, ["saved", "unlisted"])
            wire(clients).create("events", segment_bytes=800)
            wire(clients).append("events", body("record"))
            wait_until(lambda: file_of(ring, 0, "record"))
        back_up(ring, target)
    with Ring(tmp_path / "new", 1, has_roles=False) as ring:
        run("restore", target, "--data", ring.data)
        lose(ring, "saved", "unlisted", "record")
        repository = open_repository(str(target), None, None)
        made = back_up(ring, target, code=3)
        lacking = Donors(repository).lacking_in(repository.entry(made["name"]))
        (origin,) = (each.origin for each in lacking if each.user == unlisted)
        with closing(RestoreLink(ring_at(str(ring.data), None)[0].own_addresses())) as link:
            key = partition_prefix(origin.key) + origin.suffix
            link.put(origin.table, [(key, row.encode([row.row_deletion(1, 1)]))], is_new=True)
        assert back_up(ring, target, "--mend", code=3)["not_mended"] == [unlisted]
        with ring.clients() as clients:
            assert download(client(clients, "s3"), "saved") == body("saved")
            fetched = checked(wire(clients).fetch("events", 0))["records"]
            assert records_in(fetched)[0].value == body("record")
