"""Without a loss, a prune keeps no more backups than it is asked to."""

import pytest

from tests.acceptance.life.events import come_back, heal, join, kill, leave, refill, restart
from tests.acceptance.life.operating import back_up
from tests.acceptance.life.stage import Start
from tests.acceptance.life.things import CHANGING
from tests.process.kit.waiting import wait_until

LIVES = {
    "one": (Start(1, is_previous=True), [restart, kill]),
    "three": (Start(3, is_previous=True), [restart, kill, join, leave, refill]),
    "four": (Start(3), [join, heal, come_back]),
    "five": (Start(5), [restart, leave, join, heal, come_back]),
}


@pytest.mark.parametrize("name", LIVES)
def test_a_backup_after_each_event_ends_with_as_many_as_were_asked_for(stage, tmp_path, name):
    start, events = LIVES[name]
    with stage.life(start, tmp_path) as life:
        for event in events:
            life.change(CHANGING)
            event(life)
            back_up(life, "--keep", 2)
        assert life.kept() == list(life.memory.backups)[-2:]
        wait_until(lambda: not life.status()["backup"]["held"])
        assert life.check() == life.memory.expected
