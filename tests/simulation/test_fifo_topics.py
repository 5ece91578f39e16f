"""All queues of a FIFO topic get one order, on five nodes that die amid bursts of publishes."""

from dataclasses import replace
from functools import partial

import pytest

from anel.doors.aws.sqs import ordered
from anel.simulation.script import Kind, Step
from anel.simulation.storms.queue_storm import TOPICS, QueueStorm
from anel.simulation.workloads.client_flows import Try, draw_tries

pytestmark = pytest.mark.sim

NODES, DURATION_MS = 5, 3_000


class TopicStorm(QueueStorm):
    """Clients only publish to the FIFO topic, so the end shows each queue's whole order."""

    has_functions = False

    def __init__(self, seed):
        script = self.draw_script(seed, nodes=NODES, duration_ms=DURATION_MS)
        clients = [step for step in script.steps if step.kind is Kind.CLIENT][::4]
        others = [step for step in script.steps if step.kind is not Kind.CLIENT]
        crashes = [
            Step(step.at_ms + 1 + n, Kind.CRASH, (4 << 32) + n, node=(seed + n) % NODES, ms=500)
            for n, step in enumerate(clients[1 :: max(1, len(clients) // 3)])
        ]
        steps = sorted([*clients, *others, *crashes], key=lambda it: (it.at_ms, it.number))
        options = replace(script.options, replication=3)
        super().__init__(replace(script, options=options, steps=tuple(steps)))
        self.numbers = {}

    def _client(self):
        group = f"g{self._random.randrange(2)}"
        for node in range(NODES):
            tries = [Try(node), *draw_tries(self._random)]
            self.sdk.start(partial(self._publish, group, tries))

    async def _publish(self, group, tries):
        if response := await self.publish(group, tries, is_urgent=False):
            self.numbers[response["Message"]] = response["SequenceNumber"]

    def judge_history(self, checker):
        complaints = super().judge_history(checker)
        for queue in TOPICS["news.fifo"]:
            groups = {}
            for each in sorted(self.history.deliveries, key=lambda it: it.sequence):
                if each.queue == queue and each.body in self.numbers:
                    groups.setdefault(each.group, []).append(self.numbers[each.body])
            if any(numbers != sorted(numbers) for numbers in groups.values()):
                complaints.append(f"the topic's sequence numbers fall in {queue}")
        return complaints


@pytest.mark.parametrize("seed", [1, 2])
def test_all_queues_get_one_order_beside_dying_nodes(seed):
    storm = TopicStorm(seed)
    verdict = storm.run()
    assert verdict.complaints == []
    assert len(storm.numbers) >= 10
    assert verdict.counts["retried"]


def test_a_publisher_that_relays_only_its_own_messages_is_caught(monkeypatch):
    monkeypatch.setattr(ordered, "_chains", lambda queue, awaited: awaited)
    assert " lost m" in "\n".join(TopicStorm(1).run().complaints)
