"""The validator of `make hour` passes a good run, and finds each planted fault."""

import json

import pytest

from tests.deployment.hour import journal
from tests.deployment.hour.journal import Event, Tail
from tests.deployment.hour.logs import node_event, proxy_event
from tests.deployment.hour.report import Report
from tests.deployment.hour.timeline import NEW, OLD, RECONNECT_S, STOP, Timeline
from tests.deployment.hour.validator import BOUNDS_S, Validator

STOPPED, STOP_S, END = 600, 10, 3600


def good_work(load, at):
    yield Event(load, "answered", "write", at, at + 0.1)
    yield Event(load, "written", str(at), at, at)
    yield Event(load, "found", str(at), END, END)
    for timer in BOUNDS_S[load].keys() - {"request"}:
        yield Event(load, "set", f"{timer} {at}", at, at + 0.1, timer, 3)
        yield Event(load, "fired", f"{timer} {at}", at + 3.2, at + 3.2)


def judged(*planted, s3_works_at=(100, END - 5)):
    timeline = Timeline(0)
    timeline.begin_stop(STOPPED)
    timeline.end_stop(STOPPED + STOP_S)
    validator = Validator(timeline, Report(timeline, "1.0", "1.1").fault)
    events = list(planted)
    for load in BOUNDS_S:
        for at in s3_works_at if load == "s3" else (100, END - 5):
            events += good_work(load, at)
    for event in events:
        validator.take(event)
    validator.check_pending(END)
    validator.conclude(END)
    return validator


def faults(*planted, **options):
    return [(fault.phase, fault.text) for fault in judged(*planted, **options).faults]


def sqs(kind, at):
    return Event("sqs", kind, "m", at, at)


def delayed(at):
    """Return the sending of a message that is due between 5 and 5.5 seconds after `at`."""
    return Event("sqs", "set", "m", at, at + 0.5, "delay", 5)


def test_a_good_run_has_no_fault():
    assert faults() == []


@pytest.mark.parametrize(("at", "phase"), [(50, OLD), (605, STOP), (900, NEW)])
def test_a_lost_write_is_a_fault_at_any_time(at, phase):
    text = "acknowledged writes that were not read back: 1, first m"
    assert faults(sqs("written", at)) == [(phase, text)]


@pytest.mark.parametrize(
    ("at", "phase"), [(599, OLD), (601 + STOP_S + RECONNECT_S, NEW), (900, NEW)]
)
def test_an_error_outside_the_stop_is_a_fault_of_its_release(at, phase):
    assert faults(sqs("error", at)) == [(phase, "m")]


def test_the_stop_excuses_errors_lateness_and_a_second_delivery():
    assert faults(sqs("error", 605), delayed(600), sqs("fired", 640), sqs("fired", 650)) == []


def test_the_stop_excuses_no_wrong_answer_and_no_early_timer():
    found = faults(sqs("wrong", 605), delayed(600), sqs("fired", 604.9))
    assert found == [(STOP, "m"), (STOP, "the delay of m was 0.100 s early")]


@pytest.mark.parametrize("order", [list, reversed])
def test_a_timer_is_late_only_beyond_its_bound(order):
    assert faults(*order([delayed(900), sqs("fired", 906.7)])) == []
    late = faults(*order([delayed(900), sqs("fired", 906.8)]))
    assert late == [(NEW, "late delay (m): 1.30 s, and the bound is 1.25 s")]


def test_a_slow_request_is_a_fault():
    found = faults(Event("s3", "answered", "GetObject", 900, 901))
    assert found == [(NEW, "late request (GetObject): 1.00 s, and the bound is 0.75 s")]


def test_a_timer_must_fire_exactly_once():
    assert faults(delayed(900)) == [(NEW, "the delay of m is missing after 30 s")]
    twice = faults(delayed(900), sqs("fired", 905), sqs("fired", 920))
    assert twice == [(NEW, "m arrived again")]


def test_a_load_must_work_before_the_upgrade_and_until_the_end():
    stuck = (NEW, "nothing was written in the last 30 s")
    assert faults(s3_works_at=[100, 900]) == [stuck]
    assert faults(s3_works_at=[100]) == [
        stuck,
        (NEW, "no request was measured after the upgrade"),
    ]
    assert faults(s3_works_at=[END]) == [(NEW, "nothing was written before the upgrade")]


@pytest.mark.parametrize(
    ("minute", "entry", "count"),
    [
        (10, {"level": "ERROR", "message": "backup failed: a node stopped"}, 0),
        (20, {"level": "ERROR", "message": "backup failed: a node stopped"}, 1),
        (10, {"level": "ERROR", "message": "a job failed"}, 1),
        (10, {"level": "WARNING", "message": "odd", "exception": "Traceback"}, 1),
    ],
)
def test_the_stop_explains_no_logged_error_but_a_failed_backup(minute, entry, count):
    line = json.dumps({"time": f"1970-01-01T00:{minute}:05.000Z", **entry})
    assert len(faults(node_event("db1", line, END))) == count


def test_a_crash_and_a_node_that_the_proxy_gives_up_are_faults():
    crash = node_event("db1", "Fatal Python error: Aborted", 900)
    down = proxy_event("[WARNING]  (7) : Server resp/db1 is DOWN, reason: Layer7 timeout", 900)
    assert [fault.source for fault in judged(crash, down).faults] == ["nodes", "proxy"]


def test_the_report_shows_a_fault_under_its_release(capsys):
    validator = judged(delayed(50), sqs("fired", 58))
    Report(validator.timeline, "1.0", "1.1").close(validator)
    lines = [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()]
    assert lines[0].startswith("00:58 00:00:58Z 1.0 FAULT sqs: late delay")
    assert {"sqs: delay 2.50 - 0.10 1.25", "FAULTS 1 0 0"} <= set(lines)


def test_a_line_is_read_once_and_only_when_it_is_complete(tmp_path):
    tail = Tail(file := tmp_path / "journal")
    journal.append(file, "s3", "written", 7)
    line = file.read_text()
    file.write_text(line + line[:9])
    assert [Event(**json.loads(each)).subject for each in tail.new_lines()] == ["7"]
    file.write_text(line + line)
    assert tail.new_lines() == [line.rstrip()]
