"""A repeated warning is logged once a minute."""

import logging

from anel.warning_limiter import WarningLimiter


def test_repeats_are_left_out_for_a_minute(caplog):
    warnings = WarningLimiter(logging.getLogger("warnings"), iter([0, 1, 59, 60]).__next__)
    for text, about in (("first", "a"), ("other", "b"), ("repeat", "a"), ("later", "a")):
        warnings.say(text, about)
    assert caplog.messages == ["first", "other", "later"]
