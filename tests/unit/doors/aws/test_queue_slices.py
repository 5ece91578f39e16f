"""No program removes more than a few MiB of a queue's purged or expired messages."""

import pytest

from anel.doors.aws.sqs import commands, evaluator
from anel.doors.aws.sqs.rows import body_row
from anel.limits import MIB
from tests.kit.partition import Partition

COUNT = 10


class LargeMessages(Partition):
    """A queue with some messages of nearly 1 MiB."""

    def __init__(self, name):
        super().__init__(evaluator.evaluate)
        self.name = name
        self.ask(commands.Create({}, {}))
        for number in range(COUNT):
            message = commands.Message("x" * (MIB - 1_000), {}, "", "group", str(number))
            self.ask(commands.Send([commands.Entry(message)]))
        assert self.bodies() == COUNT

    def ask(self, command):
        self.run(commands.encode((self.name, [command])))

    def bodies(self):
        return sum(body_row(0) <= suffix <= body_row(1 << 63) for suffix in self.live())

    def removals(self, next_command):
        """Run commands until no message is left; return how many each has removed."""
        counts = []
        while before := self.bodies():
            self.ask(next_command())
            counts.append(before - self.bodies())
            assert len(counts) <= COUNT
        return counts


@pytest.mark.parametrize("name", ["q", "q.fifo"])
def test_purged_messages_are_removed_a_few_mib_at_a_time(name):
    queue = LargeMessages(name)
    queue.ask(commands.Purge(deletes_queue=False))

    def resume():
        due = queue.due()
        return commands.Resume(min(due, key=due.get))

    assert max(queue.removals(resume)) == 3


def test_a_receive_passes_a_few_mib_of_expired_messages():
    queue = LargeMessages("q")
    queue.now_ms += 15 * 24 * 3_600_000
    assert queue.removals(lambda: commands.Receive(1, 30, "")) == [3, 3, 3, 1]
