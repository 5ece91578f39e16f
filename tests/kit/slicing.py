"""Makes short commands long, so that tests reach slices and pieces with a few elements."""

import pytest

from anel.doors.resp.programs.types import string_parts
from anel.programs import rows, slices
from anel.raft import log, messages


def slice_finely(monkeypatch: pytest.MonkeyPatch, steps: int = 4, pause_ms: int = 1) -> None:
    """Evaluate and apply in slices whatever handles more than `steps` elements."""
    monkeypatch.setattr(rows, "PROGRAM_STEPS_MAX", steps)
    monkeypatch.setattr(rows, "PROGRAM_SLICE_STEPS", steps)
    monkeypatch.setattr(log, "PROGRAM_ROWS_MAX", steps)
    monkeypatch.setattr(log, "PROGRAM_SLICE_STEPS", steps)
    monkeypatch.setattr(log, "_SHORT_BYTES", 0)
    monkeypatch.setattr(messages, "_ROWS_AT_ONCE", steps)
    monkeypatch.setattr(slices, "_PAUSE_MS", pause_ms)


def split_strings(monkeypatch: pytest.MonkeyPatch) -> None:
    """Treat Redis strings of more than three bytes as large, and give them pieces of five."""
    monkeypatch.setattr(string_parts, "_WHOLE_BYTES_MAX", 3)
    monkeypatch.setattr(string_parts, "_PIECE_BYTES", 5)
