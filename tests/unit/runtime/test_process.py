"""What becomes of a node's process when a callback raises."""

from pathlib import Path

import pytest

from anel.config import NodeConfig
from anel.runtime.loop import new_event_loop
from anel.runtime.process import NodeProcess
from tests.unit.runtime.world import TIMEOUT_S, until


@pytest.mark.parametrize("is_damage", [True, False])
def test_damage_that_a_callback_meets_starts_the_node_over_and_a_bug_ends_it(
    tmp_path: Path,
    is_damage: bool,
) -> None:
    free = "127.0.0.1:0"
    listen = {"resp": free, "internode": free}
    config = NodeConfig(cluster_name="test", data=str(tmp_path), listen=listen)
    loop = new_event_loop()
    process = NodeProcess(config, loop)
    server = process.server
    loop.set_exception_handler(process.on_exception)

    def meet_it() -> None:
        store = server.store
        assert store is not None
        raise store.triage.confirm("Corruption: checksum") if is_damage else KeyError("bug")

    async def scenario() -> None:
        await server.start()
        await server.serving(TIMEOUT_S)
        first = server.node
        loop.call_soon(meet_it)
        if is_damage:
            await until(lambda: server.is_running and server.node is not first)
            assert server.node.store.recovering
        else:
            await until(process.stopping.is_set)
        assert process.stopping.is_set() != is_damage

    loop.run_until_complete(scenario())
    server.stop()
    loop.close()
