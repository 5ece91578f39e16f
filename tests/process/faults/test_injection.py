"""A sample of the fault injection; `make injection` runs all of it."""

import re
import subprocess
import sys

import pytest

from tests.injection.planted import PLANTED
from tests.injection.subjects import SUBJECTS
from tests.process.kit.up_process import ROOT

pytestmark = pytest.mark.cc


def inject(*words):
    command = [sys.executable, "-m", "tests.injection", *words]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("subjects", "sample"),
    [(["first-start", "prune"], 40), (sorted(SUBJECTS.keys() - {"upgrade"}), 3)],
    ids=["cheap subjects", "all subjects"],
)
def test_one_failed_call_or_kill_stays_a_small_event(subjects, sample):
    code, said = inject(*subjects, f"--sample={sample}")
    assert code == 0, said
    assert len(re.findall(r"tried, [1-9]\d* struck, 0 flaws", said)) == len(subjects), said


@pytest.mark.parametrize("bug", PLANTED)
def test_a_planted_bug_is_caught(bug):
    _, subject, points, flaw = PLANTED[bug]
    code, said = inject(subject, "--only", points, "--plant", bug)
    assert (code, f": {flaw}" in said) == (1, True), said
