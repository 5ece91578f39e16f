"""The examples that tell the chapter's stories play to their ends, where they have checked all."""

import os
import signal
import subprocess
import sys

import pytest

from examples import running
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, own_offset
from tests.process.kit.up_process import environment
from tests.process.kit.waiting import HANG_SECONDS


@pytest.mark.parametrize(
    ("module", "nodes", "ending"),
    [
        ("chapter.dht", 5, "Every answer was right"),
        ("chapter.chord", 9, "Every lookup took the chapter's route"),
        ("chapter.overlays", 0, "The chapter's claims hold"),
        ("cart.story", 0, "That is the Dynamo paper's trade"),
        ("twissandra.story", 0, "Every answer was right"),
    ],
)
def test_a_story_ends_well_and_leaves_no_file(module, nodes, ending, tmp_path):
    options = ["--port-offset", own_offset(nodes)] if nodes else []
    ended = subprocess.run(
        [sys.executable, "-m", f"examples.{module}", *options],
        env=environment() | LONG_NODE_TIMEOUTS | {"TMPDIR": str(tmp_path)},
        capture_output=True,
        text=True,
        timeout=3 * HANG_SECONDS,
    )
    assert ending in ended.stdout, ended.stdout + ended.stderr
    assert not list(tmp_path.iterdir())


def test_ctrl_c_ends_a_story_quietly_and_leaves_no_file(tmp_path):
    with subprocess.Popen(
        [sys.executable, "-m", "examples.chapter.dht", "--port-offset", own_offset(5)],
        env=environment() | LONG_NODE_TIMEOUTS | {"TMPDIR": str(tmp_path)},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as story:
        assert any(line.strip() == "stored" for line in story.stdout)
        os.killpg(story.pid, signal.SIGINT)
        _, complaint = story.communicate(timeout=HANG_SECONDS)
    assert (story.returncode, complaint) == (-signal.SIGINT, "")
    assert not list(tmp_path.iterdir())


def test_a_story_fails_when_it_finds_something_else():
    with pytest.raises(SystemExit, match="it expected 1, and found 2"):
        running.expect(2, 1)


def test_a_report_of_progress_is_no_part_of_a_result(monkeypatch):
    monkeypatch.setattr(running, "ANEL", sys.executable)
    program = "import sys; print('5 of 7, 10 s', file=sys.stderr); print('a table')"
    assert running.result_of("-c", program) == "a table\n"
