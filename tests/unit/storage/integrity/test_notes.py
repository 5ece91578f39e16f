"""Stored notes are read for what they say, whatever else their text contains."""

import pytest

from anel.storage.integrity.notes import Cause, DamageNote, aside_in, with_aside

ASIDE = "/data/old copy/store/damaged-2"


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("an old copy of it was put back, without later deletions", Cause.OUTDATED),
        (
            "the folder is an old copy: other nodes know a later life of this one",
            Cause.OUTDATED,
        ),
        (
            "the data folder is an old copy: other nodes have seen a later generation",
            Cause.OUTDATED,
        ),
        ("the store was lost: other nodes know a former life of this one", Cause.LOST),
        ("Corruption: block checksum mismatch in /data/old copy/000009.sst", Cause.CORRUPT),
        ("more than 100 part files are damaged or missing; it is missing", Cause.CORRUPT),
    ],
)
def test_a_stored_note_has_its_cause(text, cause):
    assert DamageNote.parse(text).cause is cause
    moved = f"{text}; set aside in {ASIDE}"
    assert DamageNote.parse(moved).cause is cause
    assert aside_in(moved) == ("" if cause is Cause.LOST else ASIDE)


@pytest.mark.parametrize("cause", Cause)
@pytest.mark.parametrize("first_disk", [None, 0x1F])
def test_a_note_is_read_as_it_was_written(cause, first_disk):
    note = DamageNote(cause, "the reason", first_disk)
    assert DamageNote.parse(str(note)) == note
    assert DamageNote.parse(with_aside(str(note), ASIDE)) == note._replace(aside=ASIDE)
    assert DamageNote.parse(with_aside(str(note), None)).first_disk == first_disk


def test_notes_are_stored_with_fixed_words():
    assert "old copy" in str(DamageNote(Cause.OUTDATED, "why"))
    assert str(DamageNote(Cause.LOST, "why", 0x1F)) == "the store was lost: why (not disk 1f)"
