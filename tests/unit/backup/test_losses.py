"""A failed read of a node's record of losses neither invents a loss nor forgets one."""

import errno
import os
from pathlib import Path

import pytest

from anel.backup.losses import losses_in, note_loss


@pytest.fixture
def fail_reads(tmp_path, monkeypatch):
    note_loss(tmp_path, "the first loss", 0)
    reading, numbers = Path.read_text, []

    def read_text(path, **options):
        if numbers:
            raise OSError(number := numbers.pop(), os.strerror(number))
        return reading(path, **options)

    monkeypatch.setattr(Path, "read_text", read_text)
    return numbers.extend


def test_an_error_that_passes_changes_nothing(tmp_path, fail_reads):
    fail_reads([errno.EMFILE])
    with pytest.raises(OSError, match="Too many open files"):
        note_loss(tmp_path, "a second loss", 1)
    fail_reads([errno.EIO])
    assert losses_in(tmp_path) == ["the first loss (1970-01-01T00:00:00Z)"]


def test_a_record_that_stays_unreadable_counts_as_a_loss(tmp_path, fail_reads):
    fail_reads([errno.EIO] * 10)
    (loss,) = losses_in(tmp_path)
    assert "losses.txt cannot be read" in loss
