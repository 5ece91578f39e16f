"""Under test: the short way writes the same bytes as the plan's own way."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import UNSET, Call, Outcome, Value
from anel.doors.cql.statements.modify.modification import Modification
from anel.doors.cql.statements.modify.plain_write import PlainWrite
from anel.errors import AnelError, InvalidRequest
from tests.unit.doors.cql.statements.writing_bench import WritingBench, int_

ONE_KEY = "CREATE TABLE shop.a (k int PRIMARY KEY, v text, w bigint, b blob)"
KEYS = (
    "CREATE TABLE shop.b (p text, q int, c int, d text, v text, f frozen<set<int>>, "
    "PRIMARY KEY ((p, q), c, d)) WITH CLUSTERING ORDER BY (c DESC, d ASC)"
)
PLAIN = [
    "INSERT INTO shop.a (k, v, w, b) VALUES (?, ?, ?, ?)",
    "INSERT INTO shop.a (b, w, v, k) VALUES (?, ?, ?, ?)",
    "INSERT INTO shop.a (k) VALUES (?)",
    "INSERT INTO shop.a (k, v) VALUES (?, 'same')",
    "INSERT INTO shop.a (k, v, w, b) VALUES (1, 'é', 5, 0xff)",
    "UPDATE shop.a SET w = ?, b = ? WHERE k = ?",
    "UPDATE shop.a SET w = ?, v = 'x' WHERE k = 7",
    "INSERT INTO shop.b (p, q, c, d, v, f) VALUES (?, ?, ?, ?, ?, ?)",
    "INSERT INTO shop.b (p, q, c, d, v) VALUES (?, 7, ?, 'x', ?)",
    "UPDATE shop.b SET f = ?, v = ? WHERE p = ? AND q = ? AND c = ? AND d = ?",
    "UPDATE shop.b SET f = {2, 1, 2}, v = ? WHERE p = 'p' AND q = 7 AND c = ? AND d = 'é'",
]
BENCH = WritingBench(ONE_KEY, KEYS)
PLANS = {text: BENCH.plan(text) for text in PLAIN}

TEXTS = st.text(max_size=5).map(str.encode)
VALUES: dict[str, st.SearchStrategy[bytes]] = {
    "int": st.one_of(st.binary(min_size=4, max_size=4), st.just(b"")),
    "bigint": st.binary(min_size=8, max_size=8),
    "text": st.one_of(TEXTS, st.just("José".encode())),
    "blob": st.binary(max_size=9),
    "frozen<set<int>>": st.lists(st.binary(min_size=4, max_size=4), max_size=3).map(
        lambda elements: b"".join(
            (int_(len(elements)), *(b"\0\0\0\4" + element for element in elements))
        )
    ),
}


def outcome_of(text: str, call: Call, outcomes: list[Outcome], *, is_slow: bool) -> Outcome:
    plan = PLANS[text]
    assert isinstance(plan, Modification)
    BENCH.node.clock = 5_000_000
    BENCH.node.written.clear()
    BENCH.node.stamped.clear()
    try:
        (plan.run_slowly if is_slow else plan.execute)(call)
    except InvalidRequest as refusal:
        outcomes.append(refusal)
    (outcome,) = outcomes
    outcomes.clear()
    return outcome


@settings(max_examples=300, deadline=None)
@given(st.data())
def test_the_short_way_writes_what_the_slow_way_writes(data: st.DataObject) -> None:
    text = data.draw(st.sampled_from(PLAIN))
    markers = PLANS[text].markers
    rare: st.SearchStrategy[Value] = st.sampled_from([None, UNSET, b"\xff\xff\xff", b""])
    values = [data.draw(st.one_of(*[VALUES[marker.type.name]] * 9, rare)) for marker in markers]
    timestamp = data.draw(st.sampled_from([None, None, 7, -5, 1 << 62, -(1 << 63)]))
    outcomes: list[Outcome] = []
    call = Call(values, ConsistencyLevel.ONE, outcomes.append, timestamp=timestamp)
    fast = outcome_of(text, call, outcomes, is_slow=False)
    written, stamped = list(BENCH.node.written), list(BENCH.node.stamped)
    slow = outcome_of(text, call, outcomes, is_slow=True)
    assert type(fast) is type(slow)  # Of two mistakes either may be told.
    assert isinstance(fast, AnelError) or (written, stamped) == (
        BENCH.node.written,
        BENCH.node.stamped,
    )


@pytest.mark.parametrize("text", PLAIN)
def test_plain_statements_have_a_short_way(text: str) -> None:
    bench = WritingBench(ONE_KEY, KEYS)
    plan = bench.plan(text)
    values = [
        {"int": int_(1), "bigint": bytes(8), "frozen<set<int>>": int_(0)}.get(
            marker.type.name, b"x"
        )
        for marker in plan.markers
    ]
    bench.execute(plan, *values)
    assert isinstance(plan, Modification)
    assert isinstance(plan.plain(), PlainWrite)


@pytest.mark.parametrize(
    "text",
    [
        "INSERT INTO shop.a (k, v) VALUES (?, ?) USING TTL 5",
        "INSERT INTO shop.a (k, v) VALUES (?, ?) USING TIMESTAMP 5",
        "INSERT INTO shop.a (k, v) VALUES (?, null)",
        "UPDATE shop.a SET v = ? WHERE k IN (?, ?)",
        "INSERT INTO shop.c (k, l) VALUES (?, ?)",
        "INSERT INTO shop.c (k, c, s) VALUES (?, ?, ?)",
        "UPDATE shop.c SET l = l + ? WHERE k = ? AND c = ?",
    ],
)
def test_others_are_not(text: str) -> None:
    bench = WritingBench(
        ONE_KEY,
        "CREATE TABLE shop.c (k int, c int, s text static, l list<int>, PRIMARY KEY (k, c))",
    )
    try:
        plan = bench.plan(text)
    except InvalidRequest:
        return
    values = [b"x" if marker.type.name == "text" else int_(0) for marker in plan.markers]
    bench.execute(plan, *values)
    assert isinstance(plan, Modification)
    assert plan.plain() is None


def test_a_key_too_long_is_refused_and_one_that_just_fits_is_written() -> None:
    bench = WritingBench("CREATE TABLE shop.d (k text PRIMARY KEY, v text)")
    plan = bench.plan("INSERT INTO shop.d (k, v) VALUES (?, ?)")
    for size, is_written in ((65_000, True), (65_001, True), (65_535, True), (65_536, False)):
        bench.node.written.clear()
        outcome = bench.execute(plan, b"k" * size, b"v")
        assert isinstance(outcome, InvalidRequest) is not is_written
        assert bool(bench.node.written) is is_written


def test_a_serial_level_is_refused_by_the_short_way_too() -> None:
    plan = BENCH.plan("INSERT INTO shop.a (k) VALUES (?)")
    for level in (ConsistencyLevel.SERIAL, ConsistencyLevel.LOCAL_SERIAL):
        outcome = BENCH.execute(plan, int_(1), level=level)
        assert "You must use conditional updates" in str(outcome)
