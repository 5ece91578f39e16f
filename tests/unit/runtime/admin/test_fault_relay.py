"""Under test: the relay outside a working `anel up --faults`. `tests/browser` has one."""

import asyncio
import json

import pytest

from anel.doors.http.backend import FaultOrder
from anel.errors import NotReady, NotSupported
from anel.runtime.admin.fault_relay import FaultRelay

KILL = FaultOrder("kill", 1)


@pytest.mark.parametrize("ring_file", [None, "{", '{"up": null}', '{"up": {"control": "x"}}'])
def test_only_a_ring_of_anel_up_with_faults_takes_them(tmp_path, ring_file):
    if ring_file is not None:
        (tmp_path / "ring.json").write_text(ring_file)
    for relay in (FaultRelay(""), FaultRelay(str(tmp_path / "node0"))):
        with pytest.raises(NotSupported, match="anel up --faults"):
            relay.report()
        with pytest.raises(NotSupported):
            relay.inject(KILL, print)


def test_a_supervisor_that_is_gone_is_reported(tmp_path):
    supervisor = {"control": str(tmp_path / "up.sock"), "faults": []}
    (tmp_path / "ring.json").write_text(json.dumps({"up": supervisor}))

    async def inject():
        outcome = asyncio.get_running_loop().create_future()
        FaultRelay(str(tmp_path / "node0")).inject(KILL, outcome.set_result)
        return await outcome

    assert isinstance(asyncio.run(inject()), NotReady)
