"""Other clients see pipelines, the messages of MULTI and blocking pops in Redis's order."""

import re
from functools import partial
from itertools import permutations

import pytest
from msgspec.structs import asdict

from anel.cli.admin.sites import redis_text
from anel.doors.resp import transaction
from anel.doors.resp.client import Client
from anel.doors.resp.execution import pipelines, waiting
from anel.errors import OutcomeUnknown
from anel.programs.program import Language
from anel.runtime.admin.redis_groups import redis_report
from anel.simulation.checkers.appends import Request, check_appends
from anel.simulation.checkers.bank import Result
from anel.simulation.groupings import ONE_GROUP
from anel.simulation.storms.conditional_storm import any_scripted
from anel.simulation.world import Weather
from tests.kit.redis_doors import SETTLE_MS, Doors, SpreadDoors
from tests.unit.doors.resp.fake_node import pack
from tools.soak_courses import COURSES


def pieces_run_concurrently(patch):
    patch.setattr(Client, "keeps_order_between_groups", False)


def an_unknown_outcome_is_repeated(patch):
    real = pipelines._Series._on_replies

    def on_replies(self, replies):
        real(self, () if isinstance(replies, OutcomeUnknown) else replies)

    patch.setattr(pipelines._Series, "_on_replies", on_replies)


def test_storms_catch_pieces_that_run_concurrently(monkeypatch):
    pieces_run_concurrently(monkeypatch)
    storms = (
        any_scripted(COURSES["redis"].options(seed).script()) for seed in range(3, 120, 4)
    )
    assert any(storm.run().complaints for storm in storms)


@pytest.mark.parametrize("is_planted", [False, True])
def test_a_piece_whose_answer_is_lost_runs_once(monkeypatch, is_planted):
    if is_planted:
        an_unknown_outcome_is_repeated(monkeypatch)
    ring = SpreadDoors()
    gate = ring.hold(1, Language.RESP)
    sent = ring.pipe(1, "INCR a", "INCR a")
    table, request = gate.held.pop()
    gate.open()
    unknown = OutcomeUnknown(request.level, 2, 0)
    gate.send(table, request._replace(done=lambda _: request.done(unknown)))
    sent.reply()
    assert ring.ask(0, "GET a") == ("4" if is_planted else "2")


@pytest.mark.parametrize("is_pending", [False, True])
def test_the_checker_demands_a_prefix_unless_the_missing_command_got_an_error(is_pending):
    first = Request(0, "", 0, 0, ["a"], is_pending=is_pending)
    second = Request(1, "", 0, 0, ["b"], follows=0, is_pending=True)
    assert bool(check_appends([first, second], {"a": [], "b": [1]})) == is_pending


@pytest.mark.parametrize("follows", [None, 0])
def test_the_checker_sees_an_overtaken_command_only_by_its_connection(follows):
    history = [
        Request(0, "", 0, 0, ["a"], result=Result.DONE),
        Request(1, "", 0, 0, ["b"], result=Result.DONE, follows=follows),
        Request(2, "", 0, 0, seen={"a": [], "b": [1]}, result=Result.DONE),
    ]
    assert bool(check_appends(history, {"a": [0], "b": [1]})) == (follows == 0)


@pytest.mark.parametrize(
    ("layout", "setting", "warns"),
    [("per-set", False, False), ("per-primary", False, True), ("per-primary", "auto", False)],
)
def test_the_status_tells_if_commands_may_overtake_each_other(layout, setting, warns):
    node = SpreadDoors(ring={"group_layout": layout, "bundles": True}).node(0)
    report = {"redis": asdict(redis_report(node, setting))}
    assert ("resp.ordered_pipelines" in redis_text(report, [])) == warns


def heard_and_stored(ring, *others):
    ring.world.weather = Weather(delay_ms_min=1, delay_ms_max=1)  # Real links keep their order.
    listener = ring.connect(0)
    ring.call(listener, b"SUBSCRIBE news")
    for turn in range(5):
        crowd = []
        for n in range(6 * turn, 6 * turn + 6):
            commands = f"PUBLISH news m{n}", f"RPUSH log m{n}", *others
            crowd.append(ring.pipe(n % 3, "MULTI", *commands, "EXEC"))
            ring.world.run(0.3 * turn)
        assert [each.reply()[0] for each in crowd] == ["1"] * 6
    return re.findall(r"m\d+", listener.take().decode()), ring.ask(0, "LRANGE log 0 -1")


@pytest.mark.parametrize(
    ("options", "others"),
    [
        ({}, []),
        ({"copies": 1}, []),
        ({"ring": ONE_GROUP}, ["INCR other"]),
        ({}, ["INCR other"]),
    ],
    ids=["one tag", "one copy", "one group", "locks"],
)
def test_the_messages_of_transactions_come_in_the_order_of_their_commits(options, others):
    heard, stored = heard_and_stored(SpreadDoors(**options), *others)
    assert heard == stored


def test_messages_that_the_clients_nodes_send_come_in_another_order(monkeypatch):
    monkeypatch.setattr(transaction, "_MESSAGE_BYTES_MAX", 0)
    runs = [heard_and_stored(Doors(seed=seed), "INCR other") for seed in range(12)]
    assert any(heard != stored for heard, stored in runs)
    assert all(sorted(heard) == sorted(stored) for heard, stored in runs)


def test_a_transaction_that_runs_tag_by_tag_publishes_once(monkeypatch):
    monkeypatch.setattr("anel.programs.transactions.coordinator.TRANSACTION_PARTITIONS_MAX", 1)
    ring = SpreadDoors()
    heard, stored = heard_and_stored(ring, "INCR other")
    assert ring.doors[0].statistics.non_atomic["too_large"]
    assert sorted(heard) == sorted(stored)


def test_a_transaction_publishes_even_if_it_changes_nothing_but_not_if_it_is_aborted():
    ring = SpreadDoors()
    listener, client = ring.connect(2), ring.connect(1)
    ring.call(listener, b"SUBSCRIBE news")
    commands = "MULTI", "DEL none", "PUBLISH news x", "SPUBLISH news y", "EXEC"
    assert ring.ask(client, "WATCH none", "SET none 1", "DEL none", *commands) is None
    assert listener.take() == b""
    assert ring.ask(client, *commands) == ["0", "1", "0"]
    assert listener.take().count(b"message") == 1


@pytest.mark.parametrize("node", range(3))
def test_a_transaction_learns_its_receivers_from_the_sending_of_its_messages(monkeypatch, node):
    ring = Doors()
    for index, channels in enumerate((b"a", b"a b", b"b")):
        ring.call(ring.connect(index), b"SUBSCRIBE " + channels)
    ring.call(ring.connect(2), b"PSUBSCRIBE a*")
    monkeypatch.delattr(transaction, "answer_all")
    messages = "PUBLISH a x", "PUBLISH b x", "SPUBLISH a x", "PUBLISH a y", "PUBLISH c x"
    assert ring.ask(node, "MULTI", "SET k 1", *messages, "EXEC") == ["OK", *"32030"]


@pytest.mark.parametrize("make_ring", [Doors, SpreadDoors])
def test_a_transaction_on_one_copy_counts_a_subscriber_that_leaves_with_its_message(make_ring):
    ring = make_ring(copies=1)
    for publisher, subscriber in 3 * list(permutations(range(3), 2)):
        listener = ring.begin(subscriber, "SUBSCRIBE news").client
        pending = ring.pipe(publisher, "MULTI", "SET k 1", "PUBLISH news x", "EXEC")
        assert ring.world.run(1_000, partial(getattr, listener, "written"))
        listener.session.receive(pack(b"UNSUBSCRIBE"))
        assert pending.reply() == ["OK", "1"]
        ring.world.run(SETTLE_MS)  # The next subscriber must not get this message.


@pytest.mark.parametrize("make_ring", [Doors, SpreadDoors])
def test_a_transaction_on_one_copy_replies_once_all_nodes_have_its_messages(make_ring):
    ring = make_ring(copies=1)
    for publisher, subscriber in permutations(range(3), 2):
        listener = ring.begin(subscriber, "SUBSCRIBE news").client
        messages = "PUBLISH news x", "PUBLISH other y", "PUBLISH news z"
        assert ring.ask(publisher, "MULTI", "SET k 1", *messages, "EXEC") == ["OK", *"101"]
        listener.session.receive(pack(b"UNSUBSCRIBE"))
        ring.world.run(SETTLE_MS)
        assert listener.take().count(b"message") == 2


@pytest.mark.parametrize("is_planted", [False, True])
@pytest.mark.parametrize(
    ("pop", "push"), [("BLPOP", "RPUSH {} x"), ("BZPOPMIN", "ZADD {} 1 x")]
)
def test_a_blocking_pop_serves_its_first_filled_key(monkeypatch, pop, push, is_planted):
    if is_planted:
        monkeypatch.setattr(waiting, "_in_one_step", lambda _, plan: plan)
    ring = Doors()
    gate = ring.hold(1, Language.RESP, "low")
    worker = ring.begin(1, f"{pop} high low 0")
    ring.ask(0, push.format("high"), push.format("low"))
    gate.open()
    assert worker.reply()[0] == ("low" if is_planted else "high")
