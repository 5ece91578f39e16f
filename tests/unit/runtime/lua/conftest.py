"""A pool of Lua processes for each test."""

import pytest

from tests.unit.runtime.lua.running import Running


@pytest.fixture
def running():
    running = Running()
    yield running
    running.processes.close()
    running.loop.close()
