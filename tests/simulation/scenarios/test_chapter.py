"""The console's page "The chapter" shows what the simulation does today."""

from tools.record_chapter import RECORDING, record


def test_the_recording_is_up_to_date() -> None:
    advice = "run `python -m tools.record_chapter`, and check that its narration still holds"
    assert record().splitlines() == RECORDING.read_bytes().splitlines(), advice
