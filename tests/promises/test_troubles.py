"""Every trouble meets every action, between a sound backup and a prune to one."""

from itertools import product

import pytest

from tests.promises.life import actions, troubles
from tests.promises.life.operating import back_up

# The short CI plays only these.
FIRST_CELLS = [
    (troubles.lost_part, actions.restore),
    (troubles.unnoticed_damage, actions.advice),
    (troubles.old_folder, actions.advice),
]
OTHER_CELLS = [
    cell for cell in product(troubles.TROUBLES, actions.ACTIONS) if cell not in FIRST_CELLS
]


def for_each(cells):
    return pytest.mark.parametrize(("trouble", "action"), cells, ids=lambda it: it.__name__)


def play(stage, remains, trouble, action):
    with stage.life(troubles.start_of(trouble, action), remains) as life:
        trouble(life)
        action(life)
        for _ in range(2):  # A pin must outlast the backup that has caused it.
            back_up(life, "--keep", 1)
        life.judge()


@for_each(FIRST_CELLS)
def test_the_commonest_troubles_lose_nothing_silently(stage, tmp_path, trouble, action):
    play(stage, tmp_path, trouble, action)


@for_each(OTHER_CELLS)
def test_no_loss_is_silent_and_no_last_copy_is_pruned(stage, tmp_path, trouble, action):
    play(stage, tmp_path, trouble, action)
