"""Under test: anel.runtime.log_lines: one line for each event."""

import json
import logging
import sys

from anel.runtime.log_lines import FewTraces, JsonFormatter, LineFormatter


def test_users_text_makes_no_second_line_and_a_traceback_keeps_its_own() -> None:
    try:
        raise ValueError("why")
    except ValueError:
        cause = sys.exc_info()
    record = logging.LogRecord("anel", 40, "", 1, "refused name=%s", ("a\nb\x1b[2J",), cause)
    first, *others = LineFormatter("%(levelname)s %(message)s").format(record).splitlines()
    assert first == r"ERROR refused name=a\nb\x1b[2J"
    assert others[-1] == "ValueError: why"
    (line,) = JsonFormatter().format(record).splitlines()
    event = json.loads(line)
    assert (event["level"], event["message"]) == ("ERROR", "refused name=a\nb\x1b[2J")
    assert event["exception"].endswith("ValueError: why")


def test_a_bug_that_is_met_again_and_again_is_logged_once_a_minute() -> None:
    few = FewTraces()

    def is_logged(values: dict[str, int], second: float, level: int = logging.ERROR) -> bool:
        try:
            values["missing"] += 1
        except KeyError:
            record = logging.LogRecord("anel", level, "", 1, "a bug", (), sys.exc_info())
        record.created = second
        return few.filter(record)

    assert [is_logged({}, second) for second in (0, 1, 59, 61, 62)] == [
        True,
        False,
        False,
        True,
        False,
    ]
    assert is_logged({}, 63, logging.CRITICAL)
    assert few.filter(logging.LogRecord("anel", logging.ERROR, "", 1, "no trace", (), None))
