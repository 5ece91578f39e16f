"""The manual's recipes for backups and recovery, each followed to its consequence.

They run on a standalone node and on a ring, with logins and a schedule. Afterwards the nodes are
restarted, and the next scheduled backup must succeed and hold what the recipe has promised.
"""

import json
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest

from tests.kit import aws
from tests.process.kit.scheduled_site import Site, open_folder
from tests.process.kit.up_process import environment
from tests.process.kit.waiting import wait_until

CARTS = {f"cart:{number}".encode(): Random(number).randbytes(200) for number in range(300)}
REPORT = Random(0).randbytes(100_000)
OBJECT = {"Bucket": "files", "Key": "report.pdf"}

on_both = pytest.mark.parametrize("site", [1, 3], ids=["standalone", "ring"], indirect=True)
on_a_ring = pytest.mark.parametrize("site", [3], ids=["ring"], indirect=True)


@pytest.fixture(scope="module")
def compiled():
    with open_folder() as folder:
        yield folder


@pytest.fixture
def site(request, compiled):
    """A running site with data, of which `site.good` is a scheduled backup."""
    with open_folder() as home:
        site = Site(home, request.param, compiled)
        try:
            site.start()
            site.add_login()
            with site.redis() as keys, site.aws("s3") as s3, site.aws("dynamodb") as db:
                for key, value in CARTS.items():
                    keys.set(key, value)
                s3.create_bucket(Bucket="files")
                s3.put_object(**OBJECT, Body=REPORT)
                aws.create_table(db, "orders")
                db.put_item(TableName="orders", Item={"p": {"S": "1"}, "made": {"N": "1"}})
            site.good = site.json("anel backup --target TARGET", as_user=True)["name"]
            yield site
        finally:
            site.stop()


def check_data(site):
    with site.redis() as keys, site.aws("s3") as s3, site.aws("dynamodb") as db:
        assert {key: keys.get(key) for key in CARTS} == CARTS
        assert s3.get_object(**OBJECT)["Body"].read() == REPORT
        assert db.scan(TableName="orders")["Items"] == [{"p": {"S": "1"}, "made": {"N": "1"}}]


def check_consequences(site):
    """Restart, and require the data, the logins, and a scheduled backup that has the data."""
    site.stop()
    assert site.foreign_files() == []
    site.start()
    name = site.next_backup()
    check_data(site)
    checked = site.json(f"anel restore TARGET --backup {name} --merge --check", as_user=True)
    assert checked["tables"]["redis.data"]["rows"] >= len(CARTS)
    assert (checked["lacks_parts_of"], checked["refusals"]) == ([], [])


def advised(text, start):
    """Return the command that a message gives."""
    return re.search(f"`({start}[^`]*)`", text)[1]


@on_both
def test_backups_by_hand_and_their_upkeep(site):
    with site.redis() as keys:
        keys.set("later", Random(1).randbytes(1 << 20))
    own = site.json("anel backup --target TARGET")["name"]
    contact = (
        f"--user app --password-file password backup --contact 127.0.0.1:{site.port('http')}"
    )
    (site.home / "password").write_text("a-test-password")
    site.next_backup()
    assert "warning" not in site.run(f"anel {contact} --target TARGET")
    assert own in site.run("anel backup list TARGET")
    assert f"{own}: whole" in site.run("anel backup verify TARGET")

    unpin = advised(site.run(f"anel backup pin TARGET {own}"), "anel backup unpin")
    site.run("anel backup prune TARGET --keep 24 --keep-daily 7 --keep-weekly 8 --dry-run")
    site.run("anel backup prune TARGET --keep 1 --keep-weekly 8")
    assert own in site.backups()
    assert site.good not in site.backups()
    assert site.foreign_files() == []
    assert f"unpinned {own}" in site.run(unpin)
    site.run("anel backup prune TARGET --keep 1 --keep-weekly 0")
    assert own not in site.backups()

    copy = site.json("anel backup")["backup"]
    with site.redis() as keys:
        keys.flushall()
    site.run(f"anel restore {copy} --merge", as_user=True)
    site.run("anel top")
    site.run("anel reclaim")
    check_consequences(site)


@on_both
def test_undoing_a_deletion_and_a_migration(site):
    ttl = {"Enabled": True, "AttributeName": "made"}
    with site.redis() as keys, site.aws("s3") as s3, site.aws("dynamodb") as db:
        keys.delete(*list(CARTS)[:2])
        s3.delete_object(**OBJECT)
        db.put_item(TableName="orders", Item={"p": {"S": "1"}})
        db.update_time_to_live(TableName="orders", TimeToLiveSpecification=ttl)
    restore = f"anel restore TARGET --backup {site.good}"
    site.run(f"anel backup pin TARGET {site.good}")
    assert "restored" in site.run(f"{restore} --match 'cart:*' --check")
    site.run(f"{restore} --match 'cart:*'")
    site.run(f"{restore} --bucket files --key report.pdf")

    warning = site.run(f"{restore} --table orders --replace --check")
    setting = re.search("--time-to-live-specification '(.*?)'", warning)[1]
    with site.aws("dynamodb") as db:
        db.update_time_to_live(TableName="orders", TimeToLiveSpecification=json.loads(setting))
    site.run(f"{restore} --table orders --replace")
    site.run(f"anel backup unpin TARGET {site.good}")
    check_consequences(site)
    assert "pinned" not in site.run("anel backup list TARGET")


@on_both
def test_an_interrupted_replacement_is_repeated_after_a_restart(site):
    restore = f"anel restore TARGET --backup {site.good} --replace"
    slow = site.command(f"{restore} --mib-per-second 0.002")
    with subprocess.Popen(slow, cwd=site.home, env=environment()) as process:
        try:
            wait_until(lambda: site.status().get("restores"))
        finally:
            process.kill()
    site.stop()
    site.start(is_well=False)
    site.next_backup()  # Its prune reads the pin that root has left.
    refusal = site.run("anel restore TARGET --replace", code=1)
    assert f"--backup {site.good}" in refusal
    site.run(restore)
    check_consequences(site)


@on_both
def test_recovering_a_lost_ring(site):
    lost = site.status()["ring_id"]
    site.stop()
    shutil.rmtree(site.data)
    site.start()
    site.next_backup()
    assert "choose one with --backup NAME" in site.run("anel restore TARGET --roles", code=1)
    said = site.run(f"anel restore TARGET --backup {site.good}")
    assert "restore again with --merge --roles" in said
    site.run(f"anel restore TARGET --backup {site.good} --merge --roles")
    site.next_backup()
    site.run(f"anel backup delete TARGET --ring {lost[:8]} --yes")
    check_consequences(site)


@on_both
def test_a_twin_leaves_its_parent_and_the_schedule_alone(site):
    assert "delete" not in site.run("anel branch data", code=1)
    site.run(f"anel branch preview --backup {site.good} --from TARGET")
    start = advised(site.run("anel branch rehearsal"), "anel up")
    site.run(f"{start} --detach")
    try:
        nodes = json.loads((site.home / "rehearsal/ring.json").read_text())["nodes"]
        with site.redis(int(nodes[0]["resp"].rpartition(":")[2])) as keys:
            assert keys.dbsize() == len(CARTS)
            keys.flushall()
    finally:
        site.run("anel down --data rehearsal")
    shutil.rmtree(site.home / "rehearsal")
    check_consequences(site)
    assert len({it["ring_id"] for it in site.json("anel backup list TARGET")["backups"]}) == 1


@on_both
def test_salvaging_damaged_stores(site):
    site.stop()
    site.start()  # That moves the rows from the commit logs into tables.
    site.stop()
    mark = CARTS[b"cart:5"][50:82]
    for table in site.data.glob("**/store/live/db/*.sst"):
        table.write_bytes(table.read_bytes().replace(mark, bytes([mark[0] ^ 1]) + mark[1:]))
    for lock in site.data.glob("**/store/LOCK"):  # As in a copy that was made without them.
        lock.unlink()
    if site.nodes == 1:
        assert "is installed: start the node" in site.run("anel salvage --data data")
        site.start()
        for aside in site.data.glob("**/store/damaged-*"):
            shutil.rmtree(aside)
    else:
        restore = advised(site.run("anel salvage --data data --to salvaged"), "anel restore")
        assert site.foreign_files() == []
        site.data.rename(site.home / "data.damaged")
        site.start()
        site.run(restore)
    check_consequences(site)


@on_both
def test_mending_a_lost_part(site):
    def files():
        parts = site.data.glob("**/store/live/parts/*/*.part")
        return [each for each in parts if each.read_bytes() == REPORT]

    wait_until(lambda: len(files()) == site.nodes)
    site.stop()
    for file in files():
        file.unlink()
    site.start(is_well=False)
    site.next_backup()
    mend = advised(site.run("anel backup list TARGET"), "anel backup --target")
    assert "mended: s3://files/report.pdf" in site.run(mend)
    check_consequences(site)
    assert "pinned" not in site.run("anel backup list TARGET")


@on_a_ring
def test_a_dead_node_is_started_refilled_and_replaced(site):
    for loses_disk, command in ((False, "start"), (True, "start"), (True, "replace")):
        site.run("anel kill 2")
        site.wait_for("2 of 3 nodes up")
        if loses_disk:
            shutil.rmtree(site.data / "node2")
        site.run(f"anel {command} 2")
        site.wait_for("is well: 3 of 3")
    check_consequences(site)


@on_a_ring
def test_going_on_without_a_lost_majority(site):
    for node in (1, 2):
        site.run(f"anel kill {node}")
    site.wait_for("1 of 3 nodes up")
    anew = "anel ring --begin-log-anew"
    without = wait_until(lambda: re.search("--without .* --without .*", site.run(anew, code=1)))
    site.run(f"{anew} {without[0]}")
    with ThreadPoolExecutor(1) as pool:
        removal = pool.submit(site.run, "anel remove 1 2")
        wait_until(
            lambda: (
                removal.done() or "continues" in site.run("anel ring --accept-loss", code=None)
            )
        )
        removal.result()
    site.run(f"anel restore TARGET --backup {site.good} --merge")
    check_consequences(site)
    listing = site.run("anel backup list TARGET")
    site.run(advised(listing, "anel backup unpin"))
    assert "may have lost rows" not in site.run("anel backup list TARGET")
