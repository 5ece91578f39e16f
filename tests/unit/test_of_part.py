"""Which tests `make test-of` chooses."""

import pytest

from tests.of_part import choose, main, parts


def test_a_part_has_its_unit_tests_its_scenarios_and_its_guards():
    folder, *others = choose("raft")
    assert folder == "tests/unit/raft"
    chosen = "\n".join(others)
    assert "ends_well[quiet-a_heartbeat_of_an_old_term_comes_late]" in chosen
    assert "fails_with_its_bug[quiet-short_logs_lead]" in chosen
    assert "test_write_deadlines.py" in chosen
    assert "test_kafka_bugs.py" not in chosen
    assert folder not in chosen


def test_a_package_inside_another_is_a_part():
    assert "doors/kafka" in parts()
    assert any("test_kafka_bugs.py" in test for test in choose("doors/kafka"))


@pytest.mark.parametrize("part", ["", "rafts", "bench"])
def test_an_unknown_part_is_refused_with_the_known_ones(part):
    assert f"unknown PART {part!r}: use one of backup, " in main(part)
