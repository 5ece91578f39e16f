"""A gate between the doors and the rest of their nodes, at which a request can be held."""

from functools import partial

from anel.programs.transactions.coordinator import Transactions
from anel.runtime.host import running_node
from anel.runtime.host.door_host import DoorHost
from tests.unit.doors.resp.fake_lua import Interpreters

ANSWER = "answer"
_CALLS = {  # By the part of the backend that has them.
    "": "write read_row read_page read_sorted read_view batch truncate fence_schema",
    "programs": "run finish_pending",
    "schema": "change catch_up",
    "transactions": "run run_stepwise read run_in_group",
}


class Gate:
    """Counts steps, which are calls and their answers, and holds all from a chosen one on."""

    def __init__(self):
        self.hold_from(None)

    def install(self, patch):
        """Put the gate into all nodes that start from now on."""
        for each in (DoorHost.backend, DoorHost.ring_backend):
            patch.setattr(each, "func", partial(self._backend, each.func))
        patch.setattr(Transactions, "_submit", self._wrap("lock", Transactions._submit))
        patch.setattr(running_node, "LuaProcesses", lambda loop, _: _Lua(loop, self))

    def hold_from(self, first):
        """Count anew; return the list into which the steps from number `first` on will go."""
        self._first, self.steps, self._held = first, [], []
        return self._held

    def step(self, name, go):
        self.steps.append(name)
        if self._first is not None and len(self.steps) > self._first:
            self._held.append(go)
        else:
            go()

    def _wrap(self, name, method):
        def gated(*arguments, **named):
            if "done" in named:
                arguments = (*arguments, named.pop("done"))
            at = max(index for index, each in enumerate(arguments) if callable(each))
            before, done, after = arguments[:at], arguments[at], arguments[at + 1 :]

            def answer(*result):
                self.step(ANSWER, partial(done, *result))

            self.step(name, partial(method, *before, answer, *after, **named))

        return gated

    def _backend(self, make, host):
        backend = make(host)
        for part, names in _CALLS.items():
            owner = backend
            if part:
                setattr(backend, part, owner := _Proxy(getattr(backend, part)))
            for name in filter(partial(hasattr, owner), names.split()):
                setattr(owner, name, self._wrap(name, getattr(owner, name)))
        return backend


class _Proxy:
    """Stands for a part of a node, whose other users do not pass the gate."""

    def __init__(self, real):
        self._real = real

    def __getattr__(self, name):
        return getattr(self._real, name)


class _Lua(Interpreters):
    """Real Lua in this process. A step lies between the end of a script and its commit."""

    def __init__(self, loop, gate):
        super().__init__()
        self._loop, self._gate = loop, gate

    def run(self, script, null, call, done, is_shared):
        def end(reply):
            self._loop.call_later(0.001, self._gate.step, "script", partial(done, reply))

        super().run(script, null, call, end)

    def close(self):
        pass
