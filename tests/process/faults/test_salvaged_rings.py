"""Under test: rings of real processes come back from damage, as docs/howto/recover-from-damage.md says."""

import json
import shutil
from contextlib import suppress
from functools import partial
from random import Random

import pytest
import redis

from anel.backup.losses import note_loss
from tests.process.faults.test_damaged_folders import IN_ORDER, TIMEOUT_MS, stop_node
from tests.process.kit.evidence import by_length
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, is_at_rest, own_offset, started
from tests.process.kit.up_process import UpProcess, anel
from tests.process.kit.waiting import wait_until

KEYS = [f"key:{number}" for number in range(1_500)]


def client_of(up, node=0):
    return redis.Redis("127.0.0.1", up.port(node), retry=None)


def write(start, values):
    """Start the ring, set or delete some keys, and leave them in a table of their own."""
    with start() as up:
        wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
        with client_of(up) as client, client.pipeline(transaction=False) as pipeline:
            for key, value in values.items():
                pipeline.delete(key) if value is None else pipeline.set(key, value)
            pipeline.execute()
        wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
        anel("down", "--data", str(up.data)).check_returncode()
    return values


def flip_in_newest_rows(data, node, share):
    tables = sorted(data.glob(f"node{node}/store/live/db/*.sst"))
    table = [each for each in tables if b"default" in each.read_bytes()[-2_000:]][-1]
    content = bytearray(table.read_bytes())
    assert len(content) > 40_000
    content[int(len(content) * share)] ^= 1
    table.write_bytes(content)
    shutil.rmtree(table.parent.with_name("parity"))  # So that only other copies can help.


@pytest.mark.parametrize("nodes", by_length([3], [3, 5]))
def test_a_flipped_bit_on_every_node_loses_no_write_and_revives_no_row(tmp_path, nodes):
    data, new, saved, chance = (
        tmp_path / "data",
        tmp_path / "new",
        tmp_path / "saved",
        Random(1),
    )
    options = ("--nodes", str(nodes), "--port-offset", own_offset(nodes))
    start = partial(UpProcess, data, *options, variables=LONG_NODE_TIMEOUTS)
    values = write(start, {key: chance.randbytes(200) for key in KEYS})
    changed = {key: chance.randbytes(300) for key in KEYS[::3]} | dict.fromkeys(KEYS[1::3])
    values |= write(start, changed)
    for node in range(nodes):
        flip_in_newest_rows(data, node, (node + 0.5) / (nodes + 1))

    with start() as up:

        def advises_salvage():
            for node in range(nodes):
                with suppress(redis.RedisError), client_of(up, node) as client:
                    client.dbsize()
            return (
                "`anel salvage`"
                in anel("status", "--data", str(data)).stdout.partition(" next ")[2]
            )

        wait_until(advises_salvage, within_ms=TIMEOUT_MS)
        anel("down", "--data", str(data)).check_returncode()

    for node in range(nodes):
        done = anel("salvage", "--data", f"{data}/node{node}", "--to", f"{saved}/machine{node}")
        assert done.returncode in (0, 3), done.stderr
    with started(new, nodes) as up, client_of(up) as client:
        done = anel("restore", str(saved), "--roles", "--data", str(new))
        assert done.returncode == 0, done.stderr
        assert dict(zip(KEYS, client.mget(KEYS), strict=True)) == values


def test_a_damaged_node_is_refilled_after_its_ring_has_moved_to_other_ports(tmp_path):
    data = tmp_path / "data"
    with started(data, 3) as up, client_of(up) as client:
        client.set("key", "value")
        elsewhere = own_offset(3)
    (data / "node0/store/live/synced").unlink()
    with (
        UpProcess(data, "--port-offset", elsewhere, variables=LONG_NODE_TIMEOUTS) as up,
        client_of(up) as client,
    ):
        wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
        assert client.get("key") == b"value"
        assert "node 0 has set aside" in anel("status", "--data", str(data)).stdout


def test_the_last_whole_backup_stays_while_the_node_that_lost_data_is_away(tmp_path):
    data = tmp_path / "data"

    def back_up():
        options = ("--target", str(tmp_path / "target"), "--keep", "1", "--json")
        return json.loads(anel("backup", "--data", str(data), *options).stdout)

    with started(data, 3) as up:
        wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
        whole = back_up()["name"]
        note_loss(data / "node2", "a loss was accepted", 0)
        assert back_up()["before_losses"] == [whole]
        stop_node(up, 2, IN_ORDER)
        assert back_up()["before_losses"] == [whole]
