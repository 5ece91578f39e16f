"""Every built-in transcript happens as it is written.

With ANEL_REWRITE=1 in the environment they are written anew; read the difference before you
keep it.
"""

import os
from pathlib import Path

import pytest

from anel.errors import ConfigurationError
from anel.lab.scenarios.scenario import Scenario, built_in, replay

TRANSCRIPTS = list(built_in().values())


@pytest.mark.parametrize("transcript", TRANSCRIPTS, ids=lambda path: path.stem)
def test_a_transcript_happens_as_it_is_written(transcript: Path) -> None:
    written = transcript.read_text(encoding="utf-8")
    happened = replay(written)
    if os.environ.get("ANEL_REWRITE"):
        transcript.write_text(happened, encoding="utf-8")
    else:
        assert happened == written


def test_a_step_that_is_none_is_refused_with_the_list_of_those_there_are() -> None:
    with pytest.raises(ConfigurationError, match="starts again"):
        Scenario().play("node 28 takes a nap")


def test_a_transcript_that_lies_is_found_out() -> None:
    truth = next(path for path in TRANSCRIPTS if path.stem == "first_copy_conflicts")
    written = truth.read_text(encoding="utf-8")
    lie = written.replace("A (stale: B was acknowledged)", "B")
    assert lie != written
    assert replay(lie) == written


def test_every_transcript_says_in_its_first_line_what_it_shows() -> None:
    for path in TRANSCRIPTS:
        first = path.read_text(encoding="utf-8").splitlines()[0]
        assert first.endswith("."), path
        assert not first.startswith(">"), path


def test_the_scenarios_the_chapter_asks_for_are_all_there() -> None:
    assert {path.stem for path in TRANSCRIPTS} >= {
        "first_copy_conflicts",
        "first_copy_anti_entropy",
        "quorum_sequences",
        "jose",
        "false_suspicion",
        "split_ring",
    }
