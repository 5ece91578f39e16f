"""The ledger's story plays to its end, where it has checked every balance."""

import subprocess
import sys
from pathlib import Path


def test_a_payment_a_fork_and_its_resolution() -> None:
    story = [sys.executable, str(Path(__file__).parents[1] / "story.py")]
    ended = subprocess.run(story, capture_output=True, text=True, check=False)
    assert "Every balance was right" in ended.stdout, ended.stderr
