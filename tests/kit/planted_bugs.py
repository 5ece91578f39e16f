"""The storms' planted bugs that need no hard schedule, and so show on real nodes too.

Each takes a `pytest.MonkeyPatch`.
"""

from msgspec.structs import replace

from anel.doors.aws.sqs import delivery
from anel.doors.kafka.groups.offsets import Offsets
from anel.doors.kafka.logs.rows import LogRows
from anel.doors.kit.objects.evaluator import Shard
from anel.doors.kit.objects.records import Condition
from anel.doors.resp.programs.key_view import KeyView


def deletion_is_ignored(patch):
    delete = delivery.delete

    def forgetful(queue, receipt):
        state = queue.state(receipt.number)
        return None if state and state.receives == 1 else delete(queue, receipt)

    patch.setattr(delivery, "delete", forgetful)


def redis_keys_are_never_deleted(patch):
    patch.setattr(KeyView, "delete", lambda *_: True)


def conditions_are_ignored(patch):
    check = Shard._check
    patch.setattr(
        Shard, "_check", lambda shard, key, given: check(shard, key, Condition(given.matching))
    )


def first_batch_is_not_stored(patch):
    put = LogRows.put_batch
    patch.setattr(LogRows, "put_batch", lambda rows, at, *rest: at and put(rows, at, *rest))


def commits_are_dropped(patch):
    commit = Offsets.commit
    patch.setattr(Offsets, "commit", lambda self, each: commit(self, replace(each, offsets=[])))


BUGS = (
    deletion_is_ignored,
    redis_keys_are_never_deleted,
    conditions_are_ignored,
    first_batch_is_not_stored,
    commits_are_dropped,
)
