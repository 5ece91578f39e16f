"""RespSession: replies in the order of the commands, whatever that of the ring's answers."""

import random
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from anel.data.consistency import ConsistencyLevel
from anel.doors.kit.backend import Table
from anel.doors.resp.command_table import BY_NAME
from anel.doors.resp.layout import key_of
from anel.errors import AnelError, Overloaded
from anel.limits import (
    ADMISSION_OVERDUE_MS,
    ADMISSION_UNIT_BYTES,
    ADMISSION_WINDOW_MIN,
    RESP_COMMANDS_PER_SLICE,
    RESP_IN_FLIGHT_MAX,
    RESP_INPUT_BYTES_PER_SLICE,
    RESP_OUTPUT_BYTES_PER_SLICE,
)
from tests.unit.doors.resp.fake_node import FakeConnection, pack


def is_paused(client: FakeConnection) -> bool:
    return client.session.paused


def is_open(client: FakeConnection) -> bool:
    return not client.is_closed


def test_a_written_string_is_read_back(client: FakeConnection) -> None:
    assert client.send(b"SET a 1", b"GET a", b"get b") == b"+OK\r\n$1\r\n1\r\n$-1\r\n"
    assert client.send(b"DEL a b a", b"gEt a") == b":1\r\n$-1\r\n"


def test_answers_to_one_chunk_leave_together(client: FakeConnection) -> None:
    client.session.receive(pack(b"PING") * 5)
    assert client.written == [b"+PONG\r\n" * 5]


def test_replies_keep_the_order_of_the_commands(slow: FakeConnection) -> None:
    slow.node.transactions.has_one_group = False
    assert slow.send(b"ANEL.ORDER OFF", b"SET a 1", b"SET b 2", b"ECHO x") == b"+OK\r\n"
    slow.node.answer(1)
    assert slow.take() == b""
    slow.node.answer(0)
    assert slow.take() == b"+OK\r\n+OK\r\n$1\r\nx\r\n"


def test_a_command_waits_for_all_before_it(slow: FakeConnection) -> None:
    slow.node.transactions.has_one_group = False
    slow.send(b"SET a 1", b"SET b 2", b"GET c")
    for reply in (b"+OK\r\n", b"+OK\r\n", b"$-1\r\n"):
        assert len(slow.node.under_way) == 1
        slow.node.answer()
        assert slow.take() == reply


def test_commands_that_arrive_one_by_one_behind_a_running_one_go_together(slow):
    for _ in range(RESP_IN_FLIGHT_MAX + 1):
        assert not is_paused(slow)
        slow.send(b"SET a 1")
    assert is_paused(slow)
    slow.node.settle()
    assert len(slow.node.programs.programs) == 2


@pytest.mark.parametrize("words", [0, 1])
def test_a_command_without_its_words_fails_alone(slow: FakeConnection, words: int) -> None:
    """A command's keys are looked for before its words are counted."""
    for command in BY_NAME.values():
        if command.words_min > 1 + words:
            wrong = b" ".join([command.name.encode(), *[b"a"] * words])
            slow.send(b"SET a 1", wrong, b"GET a")
            slow.node.settle()
            replies = slow.take()
            assert replies.startswith(b"+OK\r\n-ERR wrong number of arguments"), wrong
            assert replies.endswith(b"\r\n$1\r\n1\r\n"), wrong


def test_the_keys_of_mget_and_mset_count_too(slow: FakeConnection) -> None:
    slow.node.transactions.has_one_group = False
    slow.send(b"MSET a 1 b 2", b"MGET c b")
    assert len(slow.node.under_way) == 2
    slow.node.settle()
    assert slow.take() == b"+OK\r\n*2\r\n$-1\r\n$1\r\n2\r\n"


@pytest.mark.parametrize("barrier", [b"KEYS *", b"SCAN 0", b"DBSIZE", b"FLUSHALL", b"HELLO 3"])
def test_a_barrier_waits_for_all_before_it_and_holds_back_all_after(
    slow: FakeConnection, barrier: bytes
) -> None:
    slow.send(b"SET a 1", barrier, b"GET b")
    assert len(slow.node.under_way) == 1
    slow.node.answer()
    assert slow.take().startswith(b"+OK\r\n")
    assert len(slow.node.under_way) == 1
    slow.node.settle()
    assert slow.session.is_idle


def test_no_more_are_under_way_than_the_bound(slow: FakeConnection) -> None:
    slow.node.transactions.has_one_group = False
    slow.send(b"ANEL.ORDER OFF")
    slow.send(*(b"SET k%d v" % each for each in range(2 * RESP_IN_FLIGHT_MAX)))
    assert len(slow.node.under_way) == RESP_IN_FLIGHT_MAX
    assert is_paused(slow)
    slow.node.settle()
    assert slow.take() == b"+OK\r\n" * 2 * RESP_IN_FLIGHT_MAX


def flood(first):
    """Fill the window of a slow node; return the connections, of which ten came too late."""
    count = ADMISSION_WINDOW_MIN // RESP_IN_FLIGHT_MAX + 10
    connections = [FakeConnection(first.node, first.door) for _ in range(count)]
    for number, connection in enumerate(connections):
        connection.send(*(b"SET k%d-%d v" % (number, each) for each in range(130)))
    return connections


def test_a_flood_waits_unread_while_a_quiet_client_is_served(slow):
    connections = flood(slow)
    assert slow.door.admission.load == ADMISSION_WINDOW_MIN
    assert all(is_paused(each) and not each.session.is_idle for each in connections)
    assert slow.send(b"PING") == b"+PONG\r\n"
    slow.send(b"SET quiet 1")
    assert slow.door.admission.load == ADMISSION_WINDOW_MIN + 1
    slow.node.settle()
    assert {each.take() for each in connections} == {b"+OK\r\n" * 130}
    assert slow.door.admission.load == 0


def test_large_values_fill_the_window_by_their_bytes(slow):
    value = b"v" * (ADMISSION_WINDOW_MIN * ADMISSION_UNIT_BYTES // 4)
    for number in range(10):
        request = b"*3\r\n$3\r\nSET\r\n$1\r\n%d\r\n$%d\r\n%s\r\n" % (number, len(value), value)
        FakeConnection(slow.node, slow.door).session.receive(request)
    assert (len(slow.node.under_way), slow.door.admission.waiting) == (4, 6)


def test_closed_connections_give_their_part_of_the_window_back(slow):
    slow.send(b"SET a 1", b"GET a", b"INCR a", b"INCR a", b"PING")
    for connection in (*flood(slow), slow):
        connection.session.closed()
    slow.node.settle()
    assert (slow.door.admission.load, slow.door.admission.waiting) == (0, 0)


def leave_while_waiting(client, waited_ms, *commands):
    """Send commands to a door without room, and close; their turn comes after `waited_ms`."""
    admission = client.door.admission
    permit = admission.enter(2 * ADMISSION_WINDOW_MIN)
    client.session.receive(b"".join(map(pack, commands)))
    assert admission.waiting == 1
    client.has_left = True
    client.node.pass_ms(waited_ms)
    admission.leave(permit, client.session.sender)
    client.node.settle()
    return client.take()


def test_an_abandoned_command_is_dropped_with_all_behind_it(client):
    replies = leave_while_waiting(client, ADMISSION_OVERDUE_MS, b"SET a 1", b"PING", b"SET b 1")
    assert replies.startswith(
        b"-ERR X3: the ring is overloaded or this node has paused, and the client closed"
    )
    assert (replies.count(b"\n"), client.is_closed, client.door.admission.dropped) == (
        1,
        True,
        1,
    )
    assert FakeConnection(client.node, client.door).send(b"EXISTS a b") == b":0\r\n"


def test_a_client_that_sends_and_closes_during_a_burst_has_its_commands_run(client):
    replies = leave_while_waiting(client, ADMISSION_OVERDUE_MS - 1, b"SET a 1", b"INCR a")
    assert (replies, client.door.admission.dropped) == (b"+OK\r\n:2\r\n", 0)


@pytest.mark.parametrize(("mode", "count", "dropped"), [(b"OFF", b"2", 0), (b"SKIP", b"1", 1)])
def test_a_command_that_awaits_no_reply_is_never_dropped(client, mode, count, dropped):
    leave_while_waiting(client, 60_000, b"CLIENT REPLY " + mode, b"INCR a", b"INCR a")
    assert client.door.admission.dropped == dropped
    assert FakeConnection(client.node, client.door).send(b"GET a") == b"$1\r\n%b\r\n" % count


def test_a_blocking_pop_takes_no_part_of_the_window(client):
    assert client.send(b"BLPOP jobs 0") == b""
    assert client.door.admission.load == 0
    client.session.closed()
    assert client.door.admission.load == 0


def test_replies_that_wait_for_one_before_them_count_as_under_way(slow: FakeConnection) -> None:
    slow.send(b"GET a", *[b"PING"] * 1000)
    assert is_paused(slow)
    slow.node.settle()
    assert slow.take() == b"$-1\r\n" + b"+PONG\r\n" * 1000


def test_a_long_pipeline_lets_others_run_in_between(client: FakeConnection) -> None:
    client.session.receive(pack(b"PING") * (RESP_COMMANDS_PER_SLICE + 1))
    assert client.take() == b"+PONG\r\n" * RESP_COMMANDS_PER_SLICE
    assert is_paused(client)
    client.node.settle()
    assert client.take() == b"+PONG\r\n"
    assert not is_paused(client)


def test_large_answers_are_handed_over_piece_by_piece(client: FakeConnection) -> None:
    client.send([b"SET", b"a", bytes(RESP_OUTPUT_BYTES_PER_SLICE // 2)])
    client.session.receive(pack(b"GET a") * 9)
    assert len(client.take()) < 2 * RESP_OUTPUT_BYTES_PER_SLICE
    client.node.settle()
    assert len(client.take()) > 2 * RESP_OUTPUT_BYTES_PER_SLICE


def test_a_client_that_does_not_read_is_not_served_on(client: FakeConnection) -> None:
    client.session.pause()
    assert client.send(b"PING", b"SET a 1") == b""
    client.session.resume()
    assert client.take() == b"+PONG\r\n+OK\r\n"
    assert not is_paused(client)


def test_a_client_that_does_not_read_may_send_on_and_is_weighed(client: FakeConnection) -> None:
    value = bytes(RESP_INPUT_BYTES_PER_SLICE)
    client.session.pause()
    client.send(b"PING")
    for _ in range(3):
        assert client.send([b"APPEND", b"a", value]) == b""
    assert not is_paused(client)
    assert client.session.unfinished_bytes > 3 * len(value)
    client.session.resume()
    client.node.settle()
    sizes = b"".join(b":%d\r\n" % (count * len(value)) for count in (1, 2, 3))
    assert client.take() == b"+PONG\r\n" + sizes
    assert client.session.unfinished_bytes == 0


def test_a_little_is_read_behind_a_blocking_command(client: FakeConnection) -> None:
    client.send(b"BLPOP k 0", b"PING")
    assert not is_paused(client)
    client.send([b"SET", b"a", bytes(RESP_INPUT_BYTES_PER_SLICE)])
    assert is_paused(client)


@pytest.mark.parametrize("wait", [b"BLPOP k 0", b"XREAD BLOCK 0 STREAMS k $"])
@pytest.mark.parametrize("is_waiting", [False, True])
def test_a_client_that_closed_its_side_waits_for_no_key(
    slow: FakeConnection, wait: bytes, *, is_waiting: bool
) -> None:
    slow.send(b"SET a 1", wait, b"SET a 2")
    if is_waiting:
        slow.node.settle()
    slow.session.input_ended()
    slow.node.settle()
    assert slow.take() == b"+OK\r\n*-1\r\n"
    assert slow.is_closed


def test_a_client_that_closed_its_side_gets_what_is_there(slow: FakeConnection) -> None:
    slow.send(b"RPUSH k a", b"BLPOP k 0", b"PING")
    slow.session.input_ended()
    slow.node.settle()
    assert slow.take() == b":1\r\n*2\r\n$1\r\nk\r\n$1\r\na\r\n+PONG\r\n"


@pytest.mark.parametrize("has_older_waiter", [False, True])
@pytest.mark.parametrize("is_reset", [False, True])
def test_a_pop_that_waits_for_its_first_attempt_is_dropped_by_a_reset_but_not_by_a_half_close(
    slow: FakeConnection, *, is_reset: bool, has_older_waiter: bool
) -> None:
    other, older = (FakeConnection(slow.node, slow.door) for _ in range(2))
    if has_older_waiter:
        older.send(b"BLPOP k 0")
        slow.node.settle()
    other.send(b"RPUSH k a a")
    while has_older_waiter and not other.written:
        slow.node.answer()
    slow.send(b"BLPOP none k 0")
    (slow.session.closed if is_reset else slow.session.input_ended)()
    slow.node.settle()
    assert slow.take() == (b"" if is_reset else b"*2\r\n$1\r\nk\r\n$1\r\na\r\n")
    other.send(b"LLEN k")
    slow.node.settle()
    assert other.take() == b":%d\r\n" % (1 + is_reset - has_older_waiter)


def test_what_is_under_way_is_answered_though_the_client_does_not_read(
    slow: FakeConnection,
) -> None:
    slow.send(b"SET a 1")
    slow.session.pause()
    slow.node.settle()
    assert slow.take() == b"+OK\r\n"


def test_quit_answers_what_came_before_it_and_nothing_after(slow: FakeConnection) -> None:
    slow.send(b"SET a 1", b"QUIT", b"SET a 2")
    assert is_open(slow)
    slow.node.settle()
    assert slow.take() == b"+OK\r\n+OK\r\n"
    assert slow.is_closed
    assert len(slow.node.programs.programs) == 1


def test_lost_framing_is_told_after_all_answers(slow: FakeConnection) -> None:
    slow.session.receive(pack(b"SET a 1") + pack(b"GET a") + b"*x\r\n" + pack(b"SET a 2"))
    assert is_open(slow)
    slow.node.settle()
    assert slow.take() == (
        b"+OK\r\n$1\r\n1\r\n-ERR Protocol error: invalid multibulk length\r\n"
    )
    assert slow.is_closed
    assert slow.door.statistics.protocol_errors == 1


def test_a_line_of_http_closes_without_an_answer(client: FakeConnection) -> None:
    client.session.receive(b"POST / HTTP/1.1\r\nHost: localhost\r\n\r\nSET a 1\r\n")
    assert client.take() == b""
    assert client.is_closed
    assert client.node.mutations == []


def test_nothing_is_said_to_a_connection_that_is_gone(slow: FakeConnection) -> None:
    slow.send(b"SET a 1", b"KEYS *", b"PING")
    slow.session.closed()
    slow.node.settle()
    assert slow.take() == b""
    assert slow.door.clients == {}


def stored_after_a_reset(slow, meanwhile):
    """Return how many of a pipeline's hundred writes are done, although its connection is reset."""
    slow.node.transactions.has_one_group = False
    keys = [b"k%d" % number for number in range(100)]
    slow.send(*(b"SET %b 1" % key for key in keys), b"RPUSH q x", b"BLPOP q 0")
    meanwhile(slow.session.closed)
    slow.node.settle()
    assert (slow.take(), slow.door.clients, slow.door.draining_bytes) == (b"", {}, 0)
    assert slow.door.admission.load == 0
    slow.node.is_slow = False
    return FakeConnection(slow.node, slow.door).send([b"EXISTS", *keys], b"LLEN q")


def test_a_client_that_sends_and_closes_has_its_commands_run_up_to_a_blocking_one(slow):
    assert stored_after_a_reset(slow, lambda close: close()) == b":100\r\n:1\r\n"


def test_a_client_that_waits_and_gives_up_has_the_rest_of_its_pipeline_dropped(slow):
    def give_up(close):
        slow.node.pass_ms(ADMISSION_OVERDUE_MS)
        close()

    assert stored_after_a_reset(slow, give_up) == b":1\r\n:0\r\n"


def test_the_commands_of_a_closed_connection_do_not_run_much_later(slow):
    def stall(close):
        close()
        slow.node.ring_timers(5_000)

    assert stored_after_a_reset(slow, stall) == b":1\r\n:0\r\n"


def test_closed_connections_keep_only_so_many_bytes(slow, monkeypatch):
    monkeypatch.setattr("anel.doors.resp.session._DRAINING_BYTES_MAX", 5_000)
    assert stored_after_a_reset(slow, lambda close: close()) == b":1\r\n:0\r\n"


def test_a_walk_ends_with_its_connection(client: FakeConnection) -> None:
    client.node.page_records_max = 1
    client.send(b"MSET a 1 b 2 c 3")
    client.session.receive(pack(b"KEYS *"))
    client.session.closed()
    client.node.posted.pop()()
    assert client.node.posted == []


def test_an_error_is_one_commands_own(client: FakeConnection) -> None:
    client.node.failure = Overloaded("too much")
    assert client.send(b"GET a", b"PING") == b"-ERR X3: too much\r\n+PONG\r\n"


def test_a_node_that_is_not_ready_says_so_and_still_pongs(client: FakeConnection) -> None:
    client.node.ready = False
    answers = client.send(b"PING", b"GET a", b"GET", b"KEYS *").split(b"\r\n")
    assert [answer[:12] for answer in answers] == [
        b"+PONG",
        b"-LOADING X4:",
        b"-ERR wrong n",
        b"-LOADING X4:",
        b"",
    ]


def test_without_the_keyspace_there_is_an_error(client: FakeConnection) -> None:
    client.node.redis = None
    assert client.send(b"GET a").startswith(b"-ERR Q4: ")


def test_the_table_is_the_schemas_latest(client: FakeConnection) -> None:
    assert client.node.redis is not None
    client.send(b"SET a 1")
    client.node.redis = structs.replace(client.node.redis, truncated_at=5)
    assert (
        client.send(b"FLUSHALL") == b"+OK\r\n"
    )  # The fake asserts that it is the present one.


def test_an_answer_that_comes_while_another_command_starts_strands_nobody(
    slow: FakeConnection,
) -> None:
    node = slow.node
    read_row = node.read_row

    def answering_read(
        table: Table,
        key: bytes,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        # As when a full queue lets something older fail.
        if node.under_way:
            node.answer()
        read_row(table, key, level, done)

    node.read_row = answering_read  # type: ignore[method-assign]
    answer = slow.send(b"SET a 1", b"GET a", b"GET b", b"KEYS *")
    node.settle()
    assert answer + slow.take() == b"+OK\r\n$1\r\n1\r\n$-1\r\n*1\r\n$1\r\na\r\n"
    assert slow.session.is_idle


@given(
    st.lists(st.tuples(st.sampled_from("abc"), st.sampled_from("wrm")), max_size=60),
    st.randoms(use_true_random=False),
)
def test_any_order_of_answers_looks_like_one_command_after_another(
    plan: list[tuple[str, str]], chance: random.Random
) -> None:
    slow, quick = FakeConnection(), FakeConnection()
    slow.node.is_slow = True
    commands = []
    for at, (key, kind) in enumerate(plan):
        text = {"w": f"SET {key} {at}", "r": f"GET {key}", "m": f"MGET a {key} c"}[kind]
        commands.append(text.encode())
    answer = slow.send(*commands)
    while slow.node.under_way:
        slow.node.answer(chance.randrange(len(slow.node.under_way)))
    assert answer + slow.take() == quick.send(*commands)
    assert slow.session.is_idle


def test_two_connections_do_not_wait_for_each_other(slow: FakeConnection) -> None:
    other = FakeConnection(slow.node, slow.door)
    slow.send(b"SET a 1")
    other.send(b"SET a 2")
    assert len(slow.node.under_way) == 2


def test_keys_are_stored_as_they_are_named(client: FakeConnection) -> None:
    client.send([b"SET", b"a\0\r\n{t}", b"v"])
    assert [key_of(key) for key in client.node.sorted_keys] == [b"a\0\r\n{t}"]


def test_a_bug_between_two_slices_ends_its_connection_alone(
    client: FakeConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.session.receive(pack(b"PING") * (RESP_COMMANDS_PER_SLICE + 1))
    client.take()
    monkeypatch.setattr(type(client.session), "_advance", None)  # Which nobody can call.
    client.node.posted.pop()()
    assert client.take().startswith(
        b"-ERR internal A1: internal error in this node (TypeError)"
    )
    assert client.is_closed


def test_a_command_that_has_not_come_whole_is_counted_and_can_be_refused(
    client: FakeConnection,
) -> None:
    client.session.receive(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$100000\r\n" + bytes(60_000))
    assert 60_000 <= client.session.unfinished_bytes < 60_200
    client.session.give_up(Overloaded("buffers are full"))
    assert client.take() == b"-ERR X3: buffers are full\r\n"
    assert client.is_closed


def test_a_transaction_that_has_not_come_whole_is_counted(client: FakeConnection) -> None:
    client.send(b"MULTI", [b"SET", b"a", bytes(60_000)], [b"SET", b"b", bytes(60_000)])
    assert client.session.unfinished_bytes > 120_000
    client.send(b"EXEC")
    assert client.session.unfinished_bytes == 0


def test_why_a_connection_is_closed_is_no_reply_to_an_earlier_command(
    slow: FakeConnection,
) -> None:
    slow.session.receive(
        pack(b"INCR a") + b"*3\r\n$3\r\nSET\r\n$1\r\nb\r\n$100000\r\n" + bytes(9)
    )
    slow.session.give_up(Overloaded("buffers are full"))
    assert slow.take() == b""  # The number may be added to: nobody may say it was not.
    assert slow.is_closed


def test_muted_commands_run_without_replies(slow: FakeConnection) -> None:
    slow.send(
        b"SET a 1", b"CLIENT REPLY OFF", b"INCR a", b"GET a", b"NONSENSE", b"CLIENT REPLY SKIP"
    )
    slow.send(b"PING", b"PING", b"CLIENT REPLY ON", b"CLIENT REPLY SKIP", b"INCR a", b"GET a")
    slow.node.settle()
    assert slow.take() == b"+OK\r\n+OK\r\n$1\r\n3\r\n"
    assert slow.send(b"CLIENT REPLY OFF", b"INCR a") == b""
    slow.node.settle()
    assert slow.take() == b""
    assert slow.send(b"RESET", b"PING") == b"+RESET\r\n+PONG\r\n"


@pytest.mark.parametrize("channel", [b"news", b"__keyevent@0__:set"])
@pytest.mark.parametrize("mode", [b"OFF", b"SKIP"])
def test_subscriptions_are_confirmed_while_replies_are_muted(
    slow: FakeConnection, mode: bytes, channel: bytes
) -> None:
    slow.send(b"HELLO 3")
    for verb, count in ((b"subscribe", 1), (b"unsubscribe", 0)):
        sent = slow.send(b"CLIENT REPLY " + mode, [verb, channel], b"CLIENT REPLY ON")
        slow.node.settle()
        pushed = b">3\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n" % (len(verb), verb, len(channel), channel)
        assert sent + slow.take() == pushed + b":%d\r\n+OK\r\n" % count


def test_replies_cannot_be_muted_within_a_transaction(client: FakeConnection) -> None:
    assert b"-EXECABORT" in client.send(b"MULTI", b"CLIENT REPLY OFF", b"EXEC")
