"""What may have befallen a ring since its sound backup. It befalls node 0 unless it says otherwise."""

import os
import shutil
from itertools import count

from botocore.exceptions import ClientError

from anel.limits import DISK_QUOTA_BYTES_MIN, MIB
from anel.node.disk_space import Level
from tests.acceptance.life import actions, operating
from tests.acceptance.life.stage import Start
from tests.acceptance.life.things import PART_MARKS, LargeValue, MovingLog, files_with
from tests.acceptance.samples.aws import client
from tests.process.kit.waiting import wait_until


def lost_part(life):
    """An object, a file and a log each lose the only copy of a part."""
    life.stop()
    for mark in PART_MARKS:
        files_with(mark, life.store(0).glob("live/parts/*/*.part"))[-1].unlink()
    life.start()
    life.check()


def lost_moved_part(life):
    """A log's batches move into a part, which is lost. The sound backup has them only as rows."""
    log = MovingLog()

    def files():
        parts = life.store(0).glob("live/parts/*/*.part")
        return [each for each in parts if log.value in each.read_bytes()]

    def is_lost():
        """The file is written before the log refers to it, so a stop may come too early."""
        with life.ring.clients() as clients:
            wait_until(lambda: log.move(clients) or files())
        life.stop()
        for each in files():
            each.unlink()
        life.start()
        return life.check()[log.name] != life.memory.expected[log.name]

    assert not files()
    wait_until(is_lost)
    life.unmendable_topic = log.name


def unnoticed_damage(life):
    """A bit flips in a file that no backup has yet. The node may come across it at any moment."""
    mark = LargeValue.value[20_000:20_100]
    for path in files_with(mark, life.store(0).glob("live/db/*.blob")):
        facts = path.stat()
        with path.open("r+b") as file:
            file.seek(file.read().index(mark))
            file.write(bytes([mark[0] ^ 1]))
        os.utime(path, ns=(facts.st_atime_ns, facts.st_mtime_ns))
    life.refusals = {"backup": "damage"}


def set_aside(life):
    if len(life.nodes) == 1:
        unnoticed_damage(life)
        life.read(samples=[LargeValue()])
        wait_until(life.is_stranded)
    else:  # A read would be answered by another replica.
        life.ring.anel("stop", 0)
        (life.store(0) / "live/db/CURRENT").unlink()
        life.ring.anel("start", 0)
    assert (life.store(0) / "damaged-1").exists()
    life.refusals = {}


def partial_salvage(life):
    set_aside(life)
    operating.salvage(life)
    assert life.memory.lost == {LargeValue.name}


def accepted_loss(life):
    set_aside(life)
    actions.accept_loss(life)
    assert life.memory.lost == life.memory.expected.keys()


def old_folder(life):
    """An image from before the sound backup is put back. A lone node cannot know that."""
    life.stop()
    shutil.rmtree(folder := life.store(0).parent)
    (life.folder / "image").rename(folder)
    life.memory.expected = dict(life.memory.image)
    life.start()


def unfinished_restore(life):
    """A restore of the sound backup is killed after `--replace` has emptied the tables."""
    words = "restore", life.target, "--replace", "--mib-per-second", 0.01
    with life.running(*words) as (process, _):
        wait_until(lambda: life.ring.status(0)["restores"] or process.poll() is not None)
        wait_until(lambda: life.read(samples=[LargeValue()]) == {LargeValue.name: "None"})
    assert life.ring.status(0)["restores"]
    life.memory.expected = dict(life.memory.backups[life.memory.sound])


def passed_node(life):
    """Node 2 is down, and the ring has purged without it."""
    assert life.ring.members == [0, 1]
    assert life.ring.metric(0, "anel_nodes_passed")
    life.set_machine(2)
    life.refusals = {"restore": "needs all nodes", "leave": "was cancelled"}


def full_disk(life):
    life.set_machine(0, ANEL_DISK_QUOTA_BYTES=str(DISK_QUOTA_BYTES_MIN))
    life.restart(0)
    with life.ring.clients() as clients:
        s3 = client(clients, "s3")
        s3.create_bucket(Bucket="filler")
        keys = count()

        def is_full():
            try:
                s3.put_object(Bucket="filler", Key=str(next(keys)), Body=bytes(4 * MIB))
            except ClientError as error:
                if "InsufficientStorage" not in str(error):
                    raise
            return life.ring.metric(0, "anel_disk_level") >= Level.FULL

        wait_until(is_full)
    life.refusals = {"restore": "nothing was restored.*(disks are full|has room for)"}


def upgraded(life):
    """The ring was stopped and upgraded, so the sound backup is one of the previous release."""
    assert life.check() == life.memory.expected


FAULTS = (
    *(lost_part, lost_moved_part, unnoticed_damage, set_aside, partial_salvage, accepted_loss),
    *(old_folder, unfinished_restore, passed_node, full_disk, upgraded),
)

# A damaged lone node cannot get the peers that these actions need, nor a full one three copies.
_NEEDING_PEERS = {
    unnoticed_damage: (actions.leave, actions.replace),
    set_aside: (actions.leave, actions.replace),
    full_disk: (actions.replace,),
}


def start_of(fault, action):
    """Return the smallest ring on which a cell can occur, since no replica hides a fault there."""
    if fault is upgraded:
        return Start(3, is_previous=True)
    if fault is passed_node:
        return Start(3, has_passed=True)
    return Start(3 if action in _NEEDING_PEERS.get(fault, ()) else 1)
