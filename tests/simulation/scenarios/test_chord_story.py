"""The join that is told in chord/join.txt happens as it is written.

With ANEL_REWRITE=1 in the environment it is written anew; read the difference first.
"""

import os
from pathlib import Path

from anel.lab.experiments.chord.chord_story import JoinStory

WRITTEN = Path(__file__).parent / "chord" / "join.txt"


def test_the_join_happens_as_it_is_written() -> None:
    happened = JoinStory(7, 20).tell()
    if os.environ.get("ANEL_REWRITE"):
        WRITTEN.write_text(happened, encoding="utf-8")
    else:
        assert happened == WRITTEN.read_text(encoding="utf-8")


def test_another_newcomer_gets_other_keys_so_the_comparison_can_fail() -> None:
    assert JoinStory(8, 20).tell() != WRITTEN.read_text(encoding="utf-8")


def test_every_key_between_a_and_i_moves_and_no_other() -> None:
    told = WRITTEN.read_text(encoding="utf-8")
    assert "(4, 7]: 5 6 7\n" in told
    assert "S keeps 8 9\n" in told
