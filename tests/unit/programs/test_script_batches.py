"""A batch prepares the waiting programs in turn, and releases them together."""

from anel.errors import Overloaded
from anel.limits import PROGRAM_SHARING_MS
from anel.programs.program import UnreadyError
from anel.programs.script_batches import ScriptBatches

SCOPE = b"partition"


class Leader:
    """The clock, draft and queue of a leader. Requests whose names begin with s have a script."""

    def __init__(self, first, *waiting):
        self.time_ms = 0
        self.running, self.drafted, self.released, self.committed = {}, [], [], []
        self.batches = ScriptBatches(
            self, lambda *requests: self.released.append(requests), self.committed.append
        )
        self.batches.begin(SCOPE, first, self.slow_work_of(first), self)
        assert all(self.batches.hold(SCOPE, request) for request in waiting)

    def now_ns(self):
        return self.time_ms * 1_000_000

    def post(self, callback):
        callback()

    def may_join(self, request):
        return request != "another kind"

    def checked(self, request, payload):
        return payload

    def add(self, request, payload):
        self.drafted.append(request)
        return True

    def slow_work_of(self, request):
        if not request.startswith("s"):
            return None
        return UnreadyError(lambda prepared: self.running.update({request: prepared}))

    def finish(self, request, result=b"ran"):
        self.running.pop(request)(result)


def test_scripts_run_one_at_a_time_and_other_writes_wait_for_all():
    leader = Leader("s1", "write", "s2")
    leader.finish("s1")
    assert (list(leader.running), leader.drafted, leader.released) == (["s2"], ["s1"], [])
    leader.finish("s2")
    assert leader.released == [([("s1", b"ran"), ("s2", b"ran")], ["write"])]
    assert not leader.batches.hold(SCOPE, "later")


def test_no_draft_is_made_if_no_program_can_join():
    leader = Leader("s1", "another kind")
    leader.finish("s1")
    assert (leader.drafted, leader.released) == ([], [([("s1", b"ran")], ["another kind"])])


def test_other_partitions_do_not_wait():
    assert not Leader("s1").batches.hold(b"another", "write")


def test_a_slow_script_closes_its_script_batch():
    leader = Leader("s1", "s2")
    leader.time_ms = PROGRAM_SHARING_MS
    leader.finish("s1")
    assert leader.released == [([("s1", b"ran")], ["s2"])]


def test_nothing_is_built_on_a_program_that_failed():
    leader, error = Leader("s1", "s2"), Overloaded("no interpreter")
    leader.finish("s1", error)
    assert (leader.drafted, leader.released) == ([], [([("s1", error)], ["s2"])])


def test_an_abandoned_script_batch_returns_every_request_and_ignores_its_script():
    leader = Leader("s1", "s2", "s3")
    leader.finish("s1")
    assert leader.batches.drain() == ["s1", "s2", "s3"]
    leader.finish("s2")
    assert leader.released == []
