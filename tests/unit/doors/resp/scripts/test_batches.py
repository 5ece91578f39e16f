"""Scripts share programs, run their commands once, and are compiled once."""

import pytest

from anel.data.redis_rows import digest_of
from anel.doors.resp.execution import write_effects
from anel.doors.resp.programs import execution
from anel.doors.resp.programs import script_runs as scripts
from anel.doors.resp.scripts import runner
from anel.errors import InvalidRequest
from anel.limits import ADMISSION_OVERDUE_MS, PROGRAM_SHARING_MS, RESP_IN_FLIGHT_MAX
from tests.unit.doors.resp.fake_lua import Interpreters, serve_scripts
from tests.unit.doors.resp.fake_node import FakeConnection
from tests.unit.doors.resp.scripts.test_scripts import neighbour, run

COUNT = b"return redis.call('INCR', 'n')"


@pytest.fixture
def lua():
    return Interpreters()


@pytest.fixture
def client(lua):
    connection = FakeConnection()
    serve_scripts(connection.node, lua, connection.door.scripts)
    connection.send(b"SELECT 1")
    return connection


@pytest.fixture
def executed(monkeypatch):
    """The names of the commands that programs have executed."""
    names, real = [], scripts.run_step
    for module in (scripts, execution):
        monkeypatch.setattr(
            module, "run_step", lambda view, words: names.append(words[0]) or real(view, words)
        )
    return names


def script(text=COUNT):
    return [b"EVAL", text, b"0"]


def counts(first, last):
    return b"".join(b":%d\r\n" % n for n in range(first, last + 1))


def pipeline(client, *commands):
    """Send commands to a node that answers later; return the replies and the number of commits."""
    node = client.node
    node.is_slow, before = True, len(node.programs.programs)
    early = client.send(*commands)
    node.settle()
    node.is_slow = False
    commits = sum(scripts.RAN in each.payload for each in node.programs.programs[before:])
    return early + client.take(), commits


def test_a_pipeline_of_scripts_shares_a_program(client):
    assert pipeline(client, *[script()] * 20) == (counts(1, 20), 1)


def test_a_long_pipeline_has_a_bounded_number_of_scripts_in_flight(client):
    client.node.is_slow = True
    client.send(*[script()] * 200)
    client.node.answer()
    assert client.node.programs.programs[0].payload.count(scripts.SCRIPT) == RESP_IN_FLIGHT_MAX
    client.node.settle()
    assert client.take() == counts(1, 200)


def test_other_commands_keep_their_place_among_scripts(client):
    unknown = [b"EVALSHA", b"0" * 40, b"0"]
    replies, _ = pipeline(
        client, script(), script(), unknown, b"INCR n", script(), b"SELECT 2", script()
    )
    no_script = b"-NOSCRIPT No matching script. Please use EVAL.\r\n"
    assert replies == counts(1, 2) + no_script + counts(3, 4) + b"+OK\r\n:1\r\n"


def test_a_script_waits_for_one_on_another_hash_tag(client):
    client.send(b"SELECT 0")
    client.node.is_slow = True
    client.send(*([b"EVAL", b"return 1", b"1", key] for key in (b"a", b"b")))
    assert len(client.node.under_way) == 1


def test_a_script_that_raises_an_error_keeps_its_writes_and_its_neighbours(client):
    broken = script(b"redis.call('INCR', 'n') return redis.error_reply('NO luck')")
    replies, commits = pipeline(client, script(), script(), broken, script())
    assert (replies, commits) == (counts(1, 2) + b"-NO luck\r\n:4\r\n", 1)


def test_a_script_that_is_aborted_fails_alone(client, lua):
    lua.aborts = {3: InvalidRequest("too slow")}
    replies, _ = pipeline(client, *[script()] * 5)
    assert replies == counts(1, 2) + b"-ERR Q3: too slow\r\n" + counts(3, 4)
    assert lua.runs == 5


def test_an_aborted_script_leaves_no_write_although_it_ends_its_batch(client, lua):
    client.send(b"SET old 1")
    lua.aborts = dict.fromkeys((3, 4), InvalidRequest("too slow"))
    aborted = script(b"redis.call('OBJECT', 'IDLETIME', 'old') return redis.call('INCR', 'x')")
    replies, _ = pipeline(client, script(), script(), aborted)
    assert replies == counts(1, 2) + b"-ERR Q3: too slow\r\n"
    assert client.send(b"EXISTS x") == b":0\r\n"


@pytest.mark.parametrize("key", [b"anel.script", b"my.anel.script.x"])
def test_a_key_that_is_named_like_the_marker_of_scripts_can_be_watched(client, key):
    replies = client.send([b"WATCH", key], b"MULTI", [b"INCR", key], b"EXEC")
    assert replies == b"+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n"


def test_a_slow_script_ends_its_batch(client, lua):
    lua.meanwhile = lambda runs: runs == 3 and client.node.pass_ms(PROGRAM_SHARING_MS + 1)
    assert pipeline(client, *[script()] * 5) == (counts(1, 5), 3)


def test_a_long_script_leaves_a_batch_that_it_shares_with_other_clients(client, monkeypatch):
    monkeypatch.setattr("anel.programs.rows.PROGRAM_STEPS_MAX", 100)
    long, *others = (neighbour(client) for _ in range(3))
    client.node.is_slow = True
    client.send(b"INCR n")
    others[0].send(b"INCR n")
    long.send(
        script(b"while redis.pcall('INCR', 'm') ~= 100 do end return redis.call('GET', 'm')")
    )
    others[1].send(b"INCR n")
    while not others[0].written:
        (client.node.under_way or client.node.posted).pop(0)()
    assert not long.written
    client.node.settle()
    assert [each.take() for each in (*others, long)] == [b":2\r\n", b":3\r\n", b"$3\r\n100\r\n"]


@pytest.mark.parametrize("is_first", [False, True])
def test_a_script_that_is_evicted_from_its_batch_runs_again_alone(client, lua, is_first):
    slow, other = neighbour(client), neighbour(client)
    lua.aborts = {1: scripts.EvictedError()}
    client.node.is_slow = True
    client.send(b"INCR m")
    for each, command in [(other, b"INCR m"), (slow, script())][:: -1 if is_first else 1]:
        each.send(command)
    client.node.settle()
    assert (slow.take(), other.take(), lua.shared) == (b":1\r\n", b":2\r\n", [True, False])


def test_a_script_in_a_batch_may_ask_the_server(client):
    asks = script(b"return redis.call('INCR', 'n') + redis.call('PUBLISH', 'bell', 1)")
    assert pipeline(client, script(), script(), asks, script())[0] == counts(1, 4)


@pytest.mark.parametrize(
    ("bound", "most", "named"),
    [
        ("RESP_SCRIPT_CALLS_MAX", 5, b"5 commands"),
        ("RESP_SCRIPT_WORDS_MAX", 10, b"10 words"),
        ("RESP_REQUEST_BYTES_MAX", 25, b"25 bytes"),
        ("RESP_SCRIPT_USED_KEYS_MAX", 5, b"5 keys"),
    ],
)
def test_a_script_beyond_a_bound_is_told_so_and_changes_nothing(
    client, monkeypatch, bound, most, named
):
    monkeypatch.setattr(runner, bound, most)
    text = b"for at = 1, %d do pcall(redis.pcall, 'INCR', at) end"
    assert named in client.send(script(text % 6))
    assert client.send(b"DBSIZE", script(text % 5), b"DBSIZE") == b":0\r\n$-1\r\n:5\r\n"


def test_a_large_command_of_a_script_pauses(client, lua):
    client.send([b"RPUSH", b"list", *[b"x"] * 3_000])
    assert run(client, "return #redis.call('LRANGE', 'list', 0, -1)") == b":3000\r\n"
    assert lua.pauses >= 2


@pytest.mark.parametrize(
    ("waited_ms", "has_left", "first", "count"),
    [
        (ADMISSION_OVERDUE_MS, True, b"PING", b"1"),
        (ADMISSION_OVERDUE_MS - 1, True, b"PING", b"4"),
        (ADMISSION_OVERDUE_MS, False, b"PING", b"4"),
        (ADMISSION_OVERDUE_MS, True, b"CLIENT REPLY OFF", b"4"),
    ],
)
def test_overdue_scripts_of_a_closed_connection_are_dropped_with_all_that_follows(
    client, waited_ms, has_left, first, count
):
    other = FakeConnection(client.node, client.door)
    other.send(b"SELECT 1", first)
    client.node.is_slow = True
    client.send(script())
    client.node.settle()
    other.send(script(), script(), b"INCR n")
    other.has_left = has_left
    if waited_ms >= ADMISSION_OVERDUE_MS:
        client.node.ring_timers(waited_ms)
    client.node.settle()
    client.node.is_slow = False
    assert other.is_closed == (count == b"1")
    assert client.send(b"GET n") == b":1\r\n$1\r\n%b\r\n" % count


def test_a_drop_is_remembered_while_many_other_scripts_run(client, monkeypatch):
    monkeypatch.setattr(runner, "_TICKETS_MAX", 2)
    runners, call = [], runner.ScriptRunner.__call__
    monkeypatch.setattr(
        runner.ScriptRunner, "__call__", lambda it, *rest: runners.append(it) or call(it, *rest)
    )
    client.send(script())
    runners[0].drop(b"", [b"left"])
    for _ in range(5):
        client.send(script())
    assert (len(runners[0]._begun), runners[0]._refusals[b"left"]) == (2, runner.DROPPED)


def test_the_events_of_a_large_script_are_published_in_slices(client, monkeypatch):
    monkeypatch.setattr(write_effects, "_SLICED_BYTES", 0)
    monkeypatch.setattr(write_effects, "PROGRAM_SLICE_STEPS", 2)
    listener = neighbour(client)
    listener.send(b"CONFIG SET notify-keyspace-events E$", b"SUBSCRIBE __keyevent@1__:set")
    client.node.is_slow = True
    client.send(script(b"for at = 1, 5 do redis.call('SET', at, 1) end"))
    counts = []
    while not client.written:
        (client.node.under_way or client.node.posted).pop(0)()
        counts.append(listener.take().count(b"message"))
    client.node.settle()
    assert max(counts) == 1  # Each SET also has the event `new`.
    assert sum(counts) + listener.take().count(b"message") == 5


def test_a_later_event_does_not_pass_those_of_a_large_script(client, monkeypatch):
    monkeypatch.setattr(write_effects, "_SLICED_BYTES", 60)
    monkeypatch.setattr(write_effects, "PROGRAM_SLICE_STEPS", 1)
    listener, other = neighbour(client), neighbour(client)
    listener.send(b"CONFIG SET notify-keyspace-events K$g", b"SUBSCRIBE __keyspace@1__:20")
    client.node.is_slow = True
    client.send(script(b"for at = 1, 20 do redis.call('SET', at, 1) end"))
    while client.door.events.backlog is None:
        (client.node.under_way or client.node.posted).pop(0)()
    other.send(b"DEL 20")
    while not other.written:
        (client.node.under_way or client.node.posted).pop(0)()
    client.node.settle()
    assert [word for word in listener.take().split() if word in (b"set", b"del")] == [
        b"set",
        b"del",
    ]


@pytest.mark.parametrize("at", [0, -1])
def test_a_script_that_takes_one_member_after_another_passes_none_again(
    client, monkeypatch, at
):
    # The head's bounds cannot tell these members apart.
    members = [b"%050d" % number for number in range(200)]
    client.send([b"ZADD", b"z", *(word for member in members for word in (b"1", member))])
    text = f"""
        local taken = {{}}
        for turn = 1, 201 do
          taken[turn] = redis.call('ZRANGE', 'z', {at}, {at})[1]
          redis.call('ZREM', 'z', taken[turn])
          if turn == 100 then redis.call('ZADD', 'z', 1, taken[50]) end
        end
        return table.concat(taken)
    """
    read = []
    monkeypatch.setattr("anel.programs.rows.Rows._count", lambda *_: read.append(1))
    members = members[::-1] if at else members
    assert b"".join([*members[:100], members[49], *members[100:]]) in run(client, text)
    assert len(read) < 20 * len(members)


def test_on_full_disks_a_script_that_deletes_makes_no_room_for_its_neighbour(client):
    client.send([b"SET", b"large", bytes(10_000)])
    client.node.programs.is_full = True
    deletes = script(b"return redis.call('DEL', 'large')")
    replies, _ = pipeline(client, script(b"return 0"), script(), deletes)
    assert [line[:4] for line in replies.splitlines()] == [b":0", b"-OOM", b":1"]


def test_without_a_conflict_no_command_runs_twice(client, lua, executed):
    client.send(b"MULTI", *[script(), b"INCR n"] * 40)
    assert client.send(b"EXEC") == b"*80\r\n" + counts(1, 80)
    assert pipeline(client, *[script()] * 20)[0] == counts(81, 100)
    assert (lua.runs, len(executed)) == (60, 100)


def test_a_write_that_the_script_did_not_read_is_no_conflict(client, lua, executed):
    other = neighbour(client)
    lua.meanwhile = lambda _: other.send(b"SET other 1")
    assert client.send(script()) == b":1\r\n"
    assert executed.count(b"incr") == 1


@pytest.mark.parametrize(
    ("before", "call", "meanwhile", "seen"),
    [
        (b"PING", "'EXISTS', 'k'", b"SET k 1", b"1"),
        (b"HSET k a 1", "'HGET', 'k', 'a'", b"HSET k a 2", b"2"),
        (b"SADD k a", "'SISMEMBER', 'k', 'b'", b"SADD k b", b"1"),
        (b"ZADD k 1 a 9 b", "'ZCOUNT', 'k', 0, 5", b"ZADD k 2 b", b"2"),
        (b"SET a 0", "'DBSIZE'", b"SET k 1", b"2"),
        (b"MSET a 0 k 1", "'DBSIZE'", b"DEL k", b"1"),
        (b"SET k 1 EX 100", "'TTL', 'k'", b"PERSIST k", b"-1"),
    ],
)
def test_a_script_commits_only_what_follows_from_the_present_rows(
    client, lua, before, call, meanwhile, seen
):
    other = neighbour(client)
    other.send(before)
    lua.meanwhile = lambda runs: runs == 1 and other.send(meanwhile)
    run(client, f"redis.call('SET', 'm', redis.call({call}))")
    assert client.send(b"GET m") == b"$%d\r\n%b\r\n" % (len(seen), seen)


def test_a_script_whose_ranges_are_too_large_to_remember_is_replayed(
    client, executed, monkeypatch
):
    monkeypatch.setattr("anel.programs.read_set.PROGRAM_ROWS_BYTES_MAX", 10)
    client.send(b"SADD k a b")
    assert run(client, "return #redis.call('SMEMBERS', 'k')") == b":2\r\n"
    assert executed.count(b"smembers") == 2


def test_a_key_that_expires_before_the_commit_is_not_revived(client, lua):
    client.send(b"SET k 1 PX 3")
    lua.meanwhile = lambda _: client.node.pass_ms(5)
    assert run(client, "return redis.call('PERSIST', 'k')") == b":0\r\n"
    assert client.send(b"EXISTS k") == b":0\r\n"


def test_a_new_expiry_holds_for_a_value_that_was_rewritten_unchanged(client, lua):
    other = neighbour(client)
    other.send(b"SET k 1")
    lua.meanwhile = lambda _: other.send(b"SET k 1")
    assert run(client, "return redis.call('EXPIRE', 'k', 100)") == b":1\r\n"
    assert client.send(b"TTL k") == b":100\r\n"


def test_a_script_is_compiled_once_and_keeps_nothing_between_runs(client, lua):
    text = """
        local left = {rawget(_G, 'kept') or false, rawget(string, 'kept') or false, KEYS.kept or false}
        rawset(_G, 'kept', 1) rawset(string, 'kept', 1) KEYS.kept = 1
        return left
    """
    for _ in range(3):
        assert run(client, text) == b"*3\r\n" + b"$-1\r\n" * 3
    assert lua.compilations == 1


def test_the_text_travels_only_to_a_leader_that_lacks_it(client, lua):
    serve_scripts(client.node, lua)  # The leader shares no cache with the door.
    sent = client.node.programs.programs
    assert client.send(script()) == b":1\r\n"
    assert any(COUNT in each.payload for each in sent)
    sent.clear()
    assert client.send([b"EVALSHA", digest_of(COUNT), b"0"]) == b":2\r\n"
    assert not any(COUNT in each.payload for each in sent)
