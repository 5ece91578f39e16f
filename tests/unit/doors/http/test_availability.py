"""Under test: the words for what works in a keyspace, which the status and the console share."""

import pytest

from anel.doors.http.availability import is_hindered, what_works
from anel.doors.http.backend import KeyspaceReport


@pytest.mark.parametrize(
    ("needs_majority", "text"), [(True, "reads and writes"), (False, "ONE, TWO; not THREE")]
)
def test_two_live_copies_are_not_hindered_by_lacking_a_third(needs_majority, text):
    levels = {"ONE": 1, "TWO": 1, "THREE": 0} | ({"QUORUM": 1} if needs_majority else {})
    keyspace = KeyspaceReport("shop", 2, levels=levels, needs_majority=needs_majority)
    assert not is_hindered(keyspace)
    assert what_works(keyspace) == text


def test_full_disks_hinder_a_keyspace_whose_levels_all_work():
    keyspace = KeyspaceReport("shop", 1, levels={"ONE": 1}, full_share=0.5)
    assert is_hindered(keyspace)
    assert "only reads and deletions for 50.0 % of keys" in what_works(keyspace)
