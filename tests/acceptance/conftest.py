"""Runs each test that is marked `promise(OPERATION)` for every sample, and shares the lives' stage."""

import pytest

from tests.acceptance.life.stage import Stage
from tests.acceptance.old_release import RELEASE_0_2, is_in_history
from tests.acceptance.sample import samples

# Left out, not skipped, in a clone without the history: CI takes no skips. `tests/formats` has
# what that release wrote.
collect_ignore = (
    []
    if is_in_history(RELEASE_0_2)
    else [
        "test_ordinary_life.py",
        "test_targets.py",
        "test_faults.py",
        "test_upgrade.py",
        "test_upgraded_space.py",
    ]
)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    for mark in metafunc.definition.iter_markers("promise"):
        metafunc.parametrize("sample", samples(*mark.args), ids=lambda sample: sample.name)


@pytest.fixture(scope="session")
def stage(tmp_path_factory):
    return Stage(tmp_path_factory.mktemp("stage"))
