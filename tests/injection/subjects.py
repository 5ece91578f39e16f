"""The operations under test. Each lays out folders, acts inside `stage.faults()`, and checks."""

import json
import os
import re
import shutil
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from tests.acceptance.old_release import RELEASE_0_14, sources
from tests.injection.relays import relay
from tests.injection.stage import until
from tests.injection.things import ERRORS, body, name


def make_images(stage):
    """Keep a node's folder with three things of each kind, and a target with backups of one and two."""
    stage.lay_out()
    stage.start()
    stage.node.stop()
    stage.keep("node", "empty")
    for number in (1, 2):
        stage.node.stop()
        stage.start()
        if number == 1:
            stage.things.create()
        stage.things.write(number)
        stage.run("backup --data node --target target")
    stage.things.write(3)
    stage.node.kill()
    stage.keep("node", "killed")
    stage.keep("target", "target")
    stage.start()
    stage.node.stop()
    stage.keep("node", "stopped")

    stage.lay_out(node="killed")
    table = max(stage.work.glob("node/store/live/db/*.sst"))
    data = bytearray(table.read_bytes())
    data[100] ^= 1  # Its parity corrects this.
    table.write_bytes(data)
    _start_on_damage(stage)
    stage.keep("node", "damaged")


def _start_on_damage(stage):
    (stage.work / "node/store/live/DAMAGED").write_text("Corruption: block checksum mismatch\n")
    stage.launch()

    def has_started():
        """Without that socket the node logs a warning, and goes on."""
        logs = "".join(each.read_text() for each in stage.work.glob("node/anel.log"))
        return (stage.work / "node/operator.sock").exists() or "operator.sock" in logs

    until(lambda: stage.node.code is not None or has_started(), "the store to be set aside")
    stage.node.kill()


def first_start(stage):
    stage.lay_out()
    with stage.faults():
        stage.launch()
        stage.serves()
    count = 0
    with suppress(*ERRORS):
        count = stage.things.redis("INCR", "count")
    stage.restart()
    assert stage.things.redis("INCR", "count") > count, "data: the first write is lost"


def start_and_stop(stage, image="killed"):
    stage.lay_out(node=image)
    keys = (stage.work / "node/encryption.keys").read_text()
    with stage.faults():
        stage.launch()
        stage.serves()
        stage.things.check(3, may_fail=True)
        unsure = stage.things.write(4, may_fail=True)
        stage.node.stop()
    stage.start()
    _check_with_retries(stage, 4, unsure)
    assert (stage.work / "node/encryption.keys").read_text() == keys, "data: the keys changed"


def _check_with_retries(stage, last, unsure=()):
    """A part that could not be read is tried again only after a second."""

    def is_readable():
        with suppress(*ERRORS):
            stage.things.check(last, unsure)
            return True
        return False

    until(is_readable, "all things to be readable")


def upgrade(stage):
    if not (stage.images / "old").exists():
        stage.lay_out()
        stage.start(sources=sources(stage.home, RELEASE_0_14))
        stage.things.create()
        for number in (1, 2, 3):
            stage.things.write(number)
        stage.node.stop()
        stage.keep("node", "old")
    start_and_stop(stage, "old")


def set_aside(stage):
    stage.lay_out(node="killed")
    with stage.faults():
        _start_on_damage(stage)
    if "--accept-older" in stage.attempt("salvage --data node").said:
        stage.attempt("salvage --data node --accept-older")
    stage.start()
    stage.things.check(3)


def salvage(stage):
    stage.lay_out(node="damaged")
    with stage.faults():
        command = stage.attempt("salvage --data node")
    assert command.code != 3, f"false alarm: {command.said[-400:]}"
    assert "--accept-older" not in command.said, f"false alarm: {command.said[-400:]}"
    if command.code:
        stage.attempt(command.name)
    for file in (image := stage.images / "damaged").glob("store/damaged-1/**/*.*"):
        kept = stage.work / "node" / file.relative_to(image)
        assert kept.read_bytes() == file.read_bytes(), f"data: {file.name} has changed"
    stage.start()
    stage.things.check(3)


def _target(stage, *, is_bucket):
    return (
        f"s3://target --endpoint-url http://{relay(stage, 'bucket')}" if is_bucket else "target"
    )


def _backups(stage):
    """Return their names, oldest first. Names do not tell the order within one second."""
    files = stage.work.glob("target/backups/*.json")
    numbers = {each.stem: json.loads(each.read_bytes())["backup"]["number"] for each in files}
    return sorted(numbers, key=numbers.get)


def _beside_a_node(stage, words, result):
    """Run a command that reads a serving node's store, until it succeeds; then kill the node."""
    stage.start()
    stage.things.write(4)
    with stage.faults():
        command = stage.attempt(words)
    if stage.strikes_node:
        if not stage.serves():
            stage.start()
        _check_with_retries(stage, 4)
    if command.code:
        if result:  # Each attempt needs a new folder.
            shutil.rmtree(stage.work / result, ignore_errors=True)
        stage.run(words)
    stage.node.kill()


def _check_restore(stage, backup):
    stage.start("fresh")
    stage.run(f"restore {backup} --data fresh")
    stage.things.check(4)


def backup(stage, *, is_bucket=False):
    stage.lay_out(node="stopped", target="target", fresh="empty")
    before = set(_backups(stage))
    _beside_a_node(
        stage, f"backup --data node --target {_target(stage, is_bucket=is_bucket)}", ""
    )
    assert before < set(_backups(stage)), "data: a backup is gone, or none is new"
    stage.run("backup verify target")
    _check_restore(stage, "target")


def local_backup(stage):
    stage.lay_out(node="stopped", fresh="empty")
    _beside_a_node(stage, "backup --data node --to saved", "saved")
    _check_restore(stage, "saved")


def branch(stage):
    stage.lay_out(node="stopped")
    _beside_a_node(stage, "branch twin --data node", "twin")
    (identity,) = stage.work.glob("twin/*/node.json")
    identity.with_name("standalone").touch()  # A fork serves it for less than `anel up` costs.
    stage.start(
        identity.parent, ANEL_CLUSTER_NAME=json.loads(identity.read_text())["cluster_name"]
    )
    stage.things.check(4)


def prune(stage, *, is_bucket=False):
    stage.lay_out(target="target")
    newest, target = _backups(stage)[-1], _target(stage, is_bucket=is_bucket)
    with stage.faults():
        command = stage.attempt(f"backup prune {target} --keep 1")
    stage.run("backup verify target")
    if command.code:
        for file in (
            *stage.work.glob("target/leases/*"),
            *stage.work.glob("target/incoming/*"),
        ):
            os.utime(file, (1, 1))  # In place of waiting for the lease of a killed command.
        stage.run(command.name)
        stage.run("backup verify target")
    assert _backups(stage) == [newest], f"data: the backups are {_backups(stage)}"


def restore(stage, *, replaces=False, is_bucket=False):
    stage.lay_out(node="stopped" if replaces else "empty", target="target")
    stage.start()
    words = f"restore {_target(stage, is_bucket=is_bucket)} --data node"
    with stage.faults():
        command = stage.attempt(words + " --replace" * replaces, revives=True)
    if stage.strikes_node:
        stage.restart()
    has_reported = re.search(r"written +same", command.said)
    if command.code and not has_reported and stage.attempt(words).code:
        stage.run(command.name)  # The deletion had not ended, so it needs --replace again.
    _check_with_retries(stage, 2)


def _copy(stage, source, target):
    with stage.faults():
        command = stage.attempt(f"copy {source} {target}")
    if command.code and "--replace" in (command := stage.attempt(command.name)).said:
        command = stage.attempt(f"{command.name} --replace")
    assert command.code == 0, f"stuck: {command.said[-400:]}"


def copy_keys(stage):
    stage.lay_out(node="stopped")
    stage.start()
    redis = stage.things.redis
    redis("RPUSH", "long", *(body(number, 900) for number in range(1500)))
    for words in (
        "HSET hash a 1",
        "EXPIRE hash 9999",
        "XADD log 1-1 a b",
        "XGROUP CREATE log g 0",
    ):
        redis(*words.split())
    source, target = (relay(stage, f"redis-{side}") for side in ("source", "target"))
    _copy(stage, f"redis://{source}/0", f"redis://{target}/1")
    reads = (
        "LRANGE long 0 -1, HGETALL hash, PERSIST hash, DBSIZE, XINFO GROUPS log, XRANGE log - +"
    )
    for words in map(str.split, (*reads.split(","), f"GET {name(1)}")):
        assert redis(*words) == redis(*words, database=1), f"data: {words} differs"


def copy_objects(stage):
    stage.lay_out(node="empty")
    stage.start()
    s3 = stage.things.s3
    s3.create_bucket(Bucket="source")
    s3.put_bucket_versioning(Bucket="source", VersioningConfiguration={"Status": "Enabled"})
    for number, key in enumerate(("twice", "twice", "gone")):
        s3.put_object(Bucket="source", Key=key, Body=body(number), Tagging="a=b")
    s3.delete_object(Bucket="source", Key="gone")
    _copy(
        stage, *(f"http://{relay(stage, f'objects-{it}')}/{it}" for it in ("source", "target"))
    )

    def contents(bucket):
        listed = s3.list_object_versions(Bucket=bucket)
        versions = [*listed["Versions"], *listed["DeleteMarkers"]]
        tags = s3.get_object_tagging(Bucket=bucket, Key="twice")["TagSet"]
        return [(each["Key"], each.get("ETag"), each["IsLatest"]) for each in versions], tags

    assert contents("source") == contents("target"), "data: the buckets differ"


class Subject(NamedTuple):
    """An operation under test.

    Attributes:
        role: The only one whose calls fail; "net" is that of the relays.
        depth: See `points_in`. A prune lists the same folders for several reasons.
        has_damage: Some of its data is damaged on purpose.
    """

    play: Callable
    role: str = ""
    depth: int = 3
    has_damage: bool = False


SUBJECTS = {
    "first-start": Subject(first_start),
    "start": Subject(start_and_stop),
    "upgrade": Subject(upgrade),
    "set-aside": Subject(set_aside, has_damage=True),
    "salvage": Subject(salvage, has_damage=True),
    "backup": Subject(backup),
    "local-backup": Subject(local_backup),
    "branch": Subject(branch),
    "prune": Subject(prune, depth=99),
    "restore": Subject(restore),
    "replace": Subject(partial(restore, replaces=True), "node"),
    "backup-s3": Subject(partial(backup, is_bucket=True), "net"),
    "prune-s3": Subject(partial(prune, is_bucket=True), "net"),
    "replace-s3": Subject(partial(restore, replaces=True, is_bucket=True), "net"),
    "copy-keys": Subject(copy_keys, "net"),
    "copy-objects": Subject(copy_objects, "net"),
}
