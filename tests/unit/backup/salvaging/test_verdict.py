"""A salvage says "whole" only where nothing that it has seen, or has yet to see, may be lost."""

from anel.backup.salvaging.salvage import Verdict
from anel.doors.kit.backups.mending import Loss, Outcome


def test_a_copy_with_gaps_is_whole_only_once_all_copies_have_been_judged():
    assert Verdict(is_final=True, has_gaps=True, obstacle="").is_whole
    assert Verdict(is_final=False, has_gaps=False, obstacle="").is_whole
    assert not Verdict(is_final=False, has_gaps=True, obstacle="").is_whole


def test_older_data_is_a_loss():
    verdict = Verdict(True, False, "", [Loss(Outcome.OLDER, "a key")])
    assert (verdict.has_older, verdict.is_whole) == (True, False)
