"""The bugs that `anel chaos` must catch on real processes are caught in the storms too.

Both use the same checkers (CORRECTNESS 26).
"""

import pytest

from anel.simulation.storm import play
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import any_scripted
from anel.simulation.storms.services import SERVICES
from tests.kit import planted_bugs as bugs
from tests.kit import planted_losses as losses


@pytest.mark.parametrize(
    ("service", "plant", "complaint"),
    [
        ("redis", losses.part_of_a_transaction_is_lost, "not applied exactly once"),
        ("dynamodb", losses.part_of_a_transaction_is_lost, "money is not conserved"),
        ("dynamodb", losses.dynamodb_transaction_is_lost, "not applied exactly once"),
        ("queues", losses.message_is_lost, " lost m"),
        ("objects", losses.object_is_lost, "key 'folder"),
        ("kafka", losses.batch_is_lost, "where the log has"),
        ("kafka", losses.committed_offset_is_lost, "an offset is lost"),
    ],
)
def test_a_loss_is_caught_in_good_weather(service, plant, complaint, monkeypatch):
    plant(monkeypatch.setattr)
    storm = SERVICES[service].plain
    scripts = (
        storm.draw_script(seed, nodes=3, duration_ms=2_400, faults=()) for seed in range(8)
    )
    assert any(
        complaint in each for script in scripts for each in storm(script).run().complaints
    )


def test_a_lost_plain_write_is_caught(monkeypatch):
    losses.plain_write_is_lost(monkeypatch.setattr)
    assert any("older than" in each for seed in range(8) for each in play(seed).complaints)


def test_a_lost_conditional_deletion_is_caught(monkeypatch):
    bugs.redis_keys_are_never_deleted(monkeypatch)
    scripts = (
        draw_conditional_script(seed, nodes=3, duration_ms=2_400, faults=())
        for seed in range(8)
    )
    assert any(
        "no order explains" in each
        for script in scripts
        for each in any_scripted(script).run().complaints
    )
