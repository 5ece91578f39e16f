"""A repeated warning is logged once a minute."""

import logging

from anel.complaints import Complaints


def test_repeats_are_left_out_for_a_minute(caplog):
    complaints = Complaints(logging.getLogger("complaints"), iter([0, 1, 59, 60]).__next__)
    for text, about in (("first", "a"), ("other", "b"), ("repeat", "a"), ("later", "a")):
        complaints.say(text, about)
    assert caplog.messages == ["first", "other", "later"]
