"""`anel branch`: a twin has its parent's data, takes its own writes, and needs nothing of the parent."""

import json
import shutil
import stat
from contextlib import ExitStack

from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, all_are_up, get, is_at_rest, started
from tests.process.kit.redis_client import redis_client
from tests.process.kit.up_process import UpProcess, anel
from tests.process.kit.waiting import wait_until

LARGE = bytes(range(256)) * 1024  # It goes into a blob file.


def test_a_twin_of_a_ring_that_has_lost_a_node_becomes_whole_and_outlives_its_parent(tmp_path):
    data, folder, target = tmp_path / "data", tmp_path / "twin", tmp_path / "target"
    settings = tmp_path / "settings.toml"
    functions = '[functions.mail]\nhandler = "not_on_this_machine.send"\n'
    settings.write_text(f'{functions}[backup]\ntarget = "{target}"\ninterval_s = 1\n')
    with ExitStack() as stack:
        with started(data, 3, "--in-process") as parent, redis_client(parent, 0) as client:
            wait_until(lambda: all_are_up(parent))
            assert anel("kill", "1", "--data", str(data)).returncode == 0
            shutil.rmtree(data / "node1" / "store")
            client.mset({"both": "old", "large": LARGE})
            done = anel("branch", str(folder), "--data", str(data), "--json")
            assert done.returncode == 0, done.stderr
            assert json.loads(done.stdout)["refilled"] == [1]
            assert stat.S_IMODE(folder.stat().st_mode) == 0o700
            client.set("both", "parent")

            twin = UpProcess(
                folder, "--in-process", "--config", str(settings), variables=LONG_NODE_TIMEOUTS
            )
            stack.enter_context(twin)
            with redis_client(twin, 1) as own:
                assert own.set("both", "twin", get=True) == b"old"
            assert client.get("both") == b"parent"
            ours, theirs = get(twin, 0, "/status"), get(parent, 0, "/status")
            assert all(ours[name] != theirs[name] for name in ("cluster_name", "ring_id"))
        shutil.rmtree(data)
        wait_until(lambda: is_at_rest(twin))
        with redis_client(twin, 2) as own:
            assert own.mget("both", "large") == [b"twin", LARGE]
        assert "ignoring the settings [backup]" in twin.output
        assert str(target) not in (folder / "node0" / "anel.toml").read_text()
