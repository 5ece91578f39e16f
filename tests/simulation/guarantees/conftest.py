"""Runs each test of this folder, which is a coroutine, on a new ring in virtual time.

`ANEL_LONG=1` plays more seeds.
"""

import logging

import pytest

from anel.runtime.host import running_node
from anel.simulation.world import uncollected
from tests.kit.streams.connection import Endpoint
from tests.process.kit.evidence import by_length
from tests.simulation.guarantees.ring import Ring
from tests.simulation.pairs.gate import Gate, _Lua
from tests.simulation.seeds import seeds

_TEST_MS_MAX = 300_000


@pytest.fixture
def nodes():
    """With five nodes, some nodes have no copy of a key."""
    return 5


@pytest.fixture(params=seeds(by_length(1, 10)))
def ring(request, nodes, monkeypatch):
    monkeypatch.setattr(running_node, "LuaProcesses", lambda loop, _: _Lua(loop, Gate()))
    monkeypatch.setattr(Endpoint, "write_eof", Endpoint.close)  # The kit has no half-close.
    with uncollected():
        started = Ring(request.param, nodes)
        yield started
        started.close()


@pytest.fixture(autouse=True)
def no_logged_exceptions(caplog):
    caplog.set_level(logging.WARNING)
    yield
    assert not [each for each in caplog.get_records("call") if each.exc_info]


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    ring, code = pyfuncitem.funcargs["ring"], pyfuncitem.obj.__code__
    arguments = [pyfuncitem.funcargs[name] for name in code.co_varnames[: code.co_argcount]]
    running = ring.loop.create_task(pyfuncitem.obj(*arguments))
    assert ring.loop.run(_TEST_MS_MAX, running.done), "the test did not end"
    running.result()
    assert ring.complaints() == []
    return True
