"""Every fault meets every action, between a sound backup and a prune to one."""

from itertools import product

import pytest

from tests.acceptance.life import actions, faults
from tests.acceptance.life.operating import back_up

# The short CI plays only these.
FIRST_CELLS = [
    (faults.lost_part, actions.restore),
    (faults.unnoticed_damage, actions.advice),
    (faults.old_folder, actions.advice),
]
OTHER_CELLS = [
    cell for cell in product(faults.FAULTS, actions.ACTIONS) if cell not in FIRST_CELLS
]


def for_each(cells):
    return pytest.mark.parametrize(("fault", "action"), cells, ids=lambda it: it.__name__)


def play(stage, remains, fault, action):
    with stage.life(faults.start_of(fault, action), remains) as life:
        fault(life)
        action(life)
        for _ in range(2):  # A pin must outlast the backup that has caused it.
            back_up(life, "--keep", 1)
        life.judge()


@for_each(FIRST_CELLS)
def test_the_commonest_faults_lose_nothing_silently(stage, tmp_path, fault, action):
    play(stage, tmp_path, fault, action)


@for_each(OTHER_CELLS)
def test_no_loss_is_silent_and_no_last_copy_is_pruned(stage, tmp_path, fault, action):
    play(stage, tmp_path, fault, action)
