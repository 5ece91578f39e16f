"""The kit for coroutines: a request's guarded entry, and scans."""

from types import SimpleNamespace

from anel.doors.kit.backend import Page
from anel.doors.kit.ring import Ring, spawn
from anel.errors import InternalError, Overloaded
from anel.flow import Signal, gather


def test_a_request_begins_at_once_and_ends_where_its_answer_arrives():
    answer, steps = Signal(), []

    async def work():
        steps.append("begun")
        return await answer

    spawn(work, steps.append)
    assert steps == ["begun"]
    answer.fire("answered")
    assert steps == ["begun", "answered"]


def test_an_exception_fails_the_request_alone(caplog):
    refusal, outcomes = Overloaded("too many"), []

    async def refuse():
        raise refusal

    async def stumble():
        raise KeyError("a bug")

    spawn(refuse, outcomes.append)
    assert not caplog.text
    spawn(stumble, outcomes.append)
    assert outcomes[0] is refusal
    assert isinstance(outcomes[1], InternalError)
    assert "a bug" in caplog.text
    spawn(refuse, lambda _: 1 / 0)
    assert "could not be answered" in caplog.text


def test_a_closed_request_cleans_up_and_is_not_answered():
    answer, steps = Signal(), []

    async def work():
        try:
            await answer
        finally:
            steps.append("cleaned up")

    spawn(work, steps.append).close()
    answer.fire(None)
    assert steps == ["cleaned up"]


def test_a_scan_reads_past_empty_pages_skips_and_lets_others_run():
    pages = {
        b"a": Page([], b"b"),
        b"b": Page([(b"b1", b"")], b"b2"),
        b"c": Page([(b"c", b"")], None),
    }
    posted, found = [], []
    ring = Ring(
        SimpleNamespace(
            read_page=lambda query, done: done(pages[query.start]),
            post=posted.append,
        )
    )

    async def work():
        scan = ring.scan(None, b"a", b"z", past=lambda key: b"c")
        return [key async for page in scan for key, _ in page.rows]

    spawn(work, found.append)
    for _ in range(2):
        assert not found
        posted.pop()()
    assert found == [[b"b1", b"c"]]


def test_a_request_that_gathers_is_resumed_by_its_last_part():
    posted, outcomes = [], []

    async def part():
        return "done"

    spawn(lambda: gather(SimpleNamespace(post=posted.append), [part, part]), outcomes.append)
    while posted:
        posted.pop(0)()
    assert outcomes == [["done", "done"]]
