"""Every way of taking a backup finds what the backup lacks, and none downloads it for that."""

import json
import shutil
from contextlib import closing
from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection
from pathlib import Path
from random import Random

import pytest

from anel.backup.node import checkpoint_rows
from anel.backup.taking import verifying
from anel.backup.taking.remote_ring import RemoteRing
from anel.backup.taking.sending import send_backup
from anel.backup.targets.donors import Donors
from anel.backup.targets.histories import in_order
from anel.backup.targets.repository import Repository
from anel.backup.targets.retention import Keep
from anel.backup.targets.target import FolderTarget
from anel.cli.backup.backup import backup
from anel.cli.backup.sending import send
from anel.cli.contact import ask
from anel.cli.options import ring_at
from anel.doors.kit.backups.references import users_of
from anel.errors import CommandFailed, DiskFailed
from anel.limits import MIB
from anel.storage.key_spaces import RECOVERING
from anel.testing import cluster
from tests.acceptance.ring import Ring
from tests.acceptance.samples.kafka import wire
from tests.kit.targets import add
from tests.process.faults.test_damaged_parts import BUCKET, body, file_of, upload
from tests.process.faults.test_mending import back_up, run
from tests.process.kit.waiting import wait_until
from tests.unit.storage.rows import open_store


class Counting(FolderTarget):
    chunks_read = 0

    def read(self, name):
        self.chunks_read += name.startswith("chunks/")
        return super().read(name)


@pytest.fixture
def sent(tmp_path, capsys):
    """Back up in this process; the answer also counts the chunks that were read."""

    def back_up(contact, keep=1):
        target = Counting(tmp_path / "target")
        capsys.readouterr()
        code = send(contact, Repository(target), Keep(keep), check_days=0, as_json=True)
        answer = json.loads(capsys.readouterr().out)
        assert code == (0 if answer["lacks_parts_of"] == [] else 3)
        return answer | {"chunks_read": target.chunks_read}

    return back_up


def full_disk(*_, **__):
    raise DiskFailed("the disk is full")


def test_five_nodes_pin_only_for_a_part_that_no_replica_has(tmp_path, sent):
    names = [f"folder{number}/photo" for number in range(12)]
    with Ring(tmp_path / "data", 5, has_roles=False) as ring:

        def files(name):
            return list(filter(None, (file_of(ring, node, name) for node in ring.members)))

        with ring.clients() as clients:
            s3 = upload(clients, names)
            s3.put_object(**BUCKET, Key="in a blob", Body=Random(1).randbytes(40_000))
            clients.http("PUT", "/files/report", body("report"))
            wire(clients).create("events", segment_bytes=800)
            wire(clients).append("events", body("record"))
        lost = [names[0], "report", "record"]
        wait_until(lambda: all(len(files(name)) == 3 for name in [*names, *lost]))
        good = sent(ring_at(str(ring.data), None)[0])
        assert (good["lacks_parts_of"], good["held"], good["chunks_read"]) == ([], [], 0)
    for file in [*files(names[1])[:2], *(each for name in lost for each in files(name))]:
        file.unlink()
    with Ring(ring.data, 5, has_roles=False, settles=False) as ring:
        contact = ring_at(str(ring.data), None)[0]
        wait_until(lambda: all(ring.status(it).get("is_ready") for it in ring.members))
        *_, made = (sent(contact) for _ in range(3))
        assert [(it["reason"], it["names"]) for it in made["held"]] == [
            ("parts", [good["name"]])
        ]
        assert (len(made["lacks_parts_of"]), made["chunks_read"]) == (3, 0)
        repository = Repository(FolderTarget(tmp_path / "target"))
        read_back = Donors(repository).lacking_in(
            repository.entry(made["name"]), with_small=True
        )
        assert users_of(read_back) == made["lacks_parts_of"]
        back_up(ring, tmp_path / "target", "--mend")
        assert sent(contact)["held"] == []


def test_small_pages_a_silent_node_and_a_full_disk_cost_no_backup(tmp_path, sent, monkeypatch):
    monkeypatch.setattr(checkpoint_rows, "_PAGE_S", -1)
    with cluster(1, replication=1) as ring:
        node = ring.nodes[0]
        contact = ring_at(str(tmp_path), "{}:{}".format(*node.address("http")))[0]
        for size in (70_000, 40_000, 40_001, 10):
            with closing(HTTPConnection(*node.address("http"))) as link:
                link.request("PUT", f"/files/{size}", Random(size).randbytes(size))
                assert link.getresponse().status < 300
        node.stop()
        node.start()
        first, checked = sent(contact, 2), sent(contact, 2)
        assert checked["lacks_parts_of"] == []
        with monkeypatch.context() as patch:
            patch.setattr(checkpoint_rows, "StoreCopy", full_disk)
            unchecked = sent(contact, 3)
        assert unchecked["lacks_parts_of"] is None
        assert [it["names"] for it in unchecked["held"]] == [[checked["name"]]]
        assert contact.get("/status")["backup"]["is_unchecked"]

        next(Path(node.config.data).glob("store/live/parts/*/*.part")).unlink()
        with monkeypatch.context() as patch:
            patch.setattr("anel.backup.targets.fetching.DISK_HEADROOM_BYTES", 1 << 60)
            made = sent(contact)
        assert made["lacks_parts_of"] == ["file 70000"]
        assert (made["removed"], made["chunks_read"]) == ([], 0)
        assert sorted(sent(contact)["removed"]) == sorted([first["name"], made["name"]])


def test_the_check_of_a_target_is_paced_by_time(tmp_path):
    def chunks_read(check_days):
        target = Counting(tmp_path)
        send_backup(remote, Repository(target), check_days=check_days, with_small=False)
        return target.chunks_read

    def post(order, seconds):
        return ask(address, "POST", "/backup", body=order, seconds=seconds)

    chunks = (bytes([number]) * MIB for number in range(12))
    add(
        FolderTarget(tmp_path),
        "1",
        *chunks,
        taken_at=str(datetime.now(UTC) - timedelta(days=14)),
    )
    with cluster(1, replication=1) as ring:
        address = "{}:{}".format(*ring.nodes[0].address("http"))
        remote = RemoteRing(post, ask(address, "GET", "/status", seconds=60))
        assert (chunks_read(30), chunks_read(0)) == (6, 0)


def test_a_backup_that_others_overtake_before_its_instant_is_the_newest(tmp_path):
    def post(order, seconds):
        return ask(address, "POST", "/backup", body=order, seconds=seconds)

    def name_of_next(kind):
        remote = kind(post, ask(address, "GET", "/status", seconds=60))
        return send_backup(remote, repository, check_days=0, with_small=False).entry.name

    class Suspended(RemoteRing):
        def take(self):
            while len(names) < 2:
                names.append(name_of_next(RemoteRing))
            return super().take()

    names, repository = [], Repository(FolderTarget(tmp_path))
    with cluster(1, replication=1) as ring:
        address = "{}:{}".format(*ring.nodes[0].address("http"))
        names.append(name_of_next(Suspended))
    assert [each.name for each in in_order(repository.headings()[0])] == names


def test_a_schedule_reports_damage_that_only_an_older_backup_has(tmp_path):
    target = tmp_path / "target"
    settings = {"TARGET": str(target), "INTERVAL_S": "1", "KEEP": "0"}
    variables = {f"ANEL_BACKUP_{name}": value for name, value in settings.items()}
    with Ring(tmp_path / "data", 1, has_roles=False, **variables) as ring:
        wait_until(lambda: any(target.glob("backups/*")))
        next(
            it for it in target.glob("chunks/*/*") if b"taken_at" in it.read_bytes()
        ).write_text("x")
        wait_until(lambda: ring.status(0)["backup"]["bad_chunks"])
        assert "anel backup verify" in ring._run("status").stdout
        wait_until(lambda: "anel backup verify" in (ring.data / "node0/anel.log").read_text())


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    data = tmp_path_factory.mktemp("stopped") / "data"
    with Ring(data, 1, has_roles=False) as ring, ring.clients() as clients:
        upload(clients, ["photo"])
        clients.redis().set("small", body(".sst")[:900])
        clients.redis().set("large", body(".blob"))
    with Ring(data, 1, has_roles=False):  # A start turns the log into tables.
        return data


@pytest.fixture
def data(stopped, tmp_path):
    return shutil.copytree(stopped, tmp_path / "data", ignore=shutil.ignore_patterns("*.sock"))


def spoil(data, suffix):
    mark = body("photo" if suffix == ".part" else suffix)[100:164]
    path = max(data.rglob(f"*{suffix}"), key=lambda it: it.read_bytes().count(mark))
    path.write_bytes(path.read_bytes().replace(mark, mark[::-1]))
    return path


@pytest.mark.parametrize(("suffix", "code"), [(".sst", 1), (".blob", 1), (".part", 3)])
def test_a_local_backup_names_a_damaged_file_and_is_kept(data, tmp_path, suffix, code):
    path = spoil(data, suffix)
    made = run("backup", "--data", data, "--to", tmp_path / "a", code=code)
    assert [(tmp_path / "a" / it).samefile(path) for it in made["damaged_files"]] == [True]
    assert run("backup", "--data", data, "--to", tmp_path / "b", "--no-verify")[
        "has_unverified"
    ]


def test_a_missing_part_is_named_or_else_stops_the_copy(data, tmp_path, capsys):
    spoil(data, ".part").unlink()
    assert backup(str(data), None, str(tmp_path / "a"), as_json=False) == 3
    assert "lacks parts of s3://photos/photo" in capsys.readouterr().out
    with pytest.raises(CommandFailed, match="is damaged or missing"):
        backup(str(data), None, str(tmp_path / "b"), verifies=False, as_json=False)
    assert not any((tmp_path / "b").iterdir())


def test_a_local_backup_names_the_tables_whose_replicas_are_being_refilled(tmp_path):
    with Ring(data := tmp_path / "data", 3, has_roles=False) as ring, ring.clients() as clients:
        for name, copies in (("thin", 1), ("safe", 3)):
            replication = {"class": "SimpleStrategy", "replication_factor": copies}
            clients.cql.execute(f"CREATE KEYSPACE {name} WITH replication = {replication}")
            clients.cql.execute(f"CREATE TABLE {name}.items (id int PRIMARY KEY)")
    with closing(open_store(data / "node1/store")) as store:
        store.write((), ((RECOVERING, b"it was damaged"),))
    made = run("backup", "--data", data, "--to", tmp_path / "saved", code=3)
    assert made["lacks_rows_of"] == ["thin.items"]


def test_a_local_backup_without_room_for_its_check_says_so(data, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(verifying, "check_file", full_disk)
    assert backup(str(data), None, str(tmp_path / "a"), as_json=False) == 3
    assert "not verified" in capsys.readouterr().out
