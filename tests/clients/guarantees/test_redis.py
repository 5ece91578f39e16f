"""What Redis guarantees holds on five nodes, for clients at different ones.

Guarantees about the moment of an event are in `tests/simulation/test_redis_guarantees.py`.
"""

import hashlib
import itertools
import threading
import time

import pytest
from redis import ResponseError

from anel.limits import CLOCK_DRIFT_MS_MAX
from tests.clients.guarantees.redis_nodes import Nodes, new_key, spaced
from tests.clients.guarantees.threads import meanwhile, together
from tests.process.kit.waiting import TIMEOUT_MS, wait_until


@pytest.fixture
def nodes(ring):
    with Nodes(ring) as connected:
        yield connected


def now_ms():
    return time.time_ns() // 1_000_000


def ids_of(reply):
    """Return the stream and the id of each entry that XREAD or XREADGROUP has returned."""
    return [(key, entry[0]) for key, entries in reply or () for entry in entries]


# Blocking commands.


def test_a_waiter_is_served_only_after_the_whole_transaction(nodes):
    for node in range(5):
        key, other = new_key(), new_key()
        waiter = nodes.block(node, f"BLPOP {key} 0")
        nodes[node + 1].multi(f"LPUSH {key} removed", f"SET {other} early", f"DEL {key}")
        writer = nodes[node + 2]
        writer.send("MULTI", f"LPUSH {key} a b", f"SET {other} late", f"LPUSH {key} c", "EXEC")
        assert waiter.read() == [key, "c"]
        assert waiter(f"GET {other}") == "late"
        assert [writer.read() for _ in range(5)][-1] == [2, "OK", 3]


def test_pops_that_time_out_neither_lose_nor_repeat_an_element(nodes):
    a, b, moved = new_key(), new_key(), new_key()
    pops = [
        f"BLPOP {a} {b} 0.001",
        f"BLMPOP 0.001 2 {b} {a} LEFT",
        f"BLMOVE {a} {moved} LEFT LEFT 0.001",
    ]
    taken, timed_out = [], threading.Event()

    def pop(number):
        match nodes[number](pops[number]):
            case None:
                timed_out.set()
            case [_, [job]] | [_, job] | job:
                taken.append(job)

    with meanwhile(3, pop):
        for job in range(40):
            if job % 4 == 0:
                timed_out.clear()
                wait_until(timed_out.is_set)
            nodes[3 + job % 2](f"RPUSH {(a, b)[job % 2]} {job}")
    left = nodes[0](f"LRANGE {a} 0 -1") + nodes[0](f"LRANGE {b} 0 -1")
    assert sorted(map(int, taken + left)) == list(range(40))


# Streams.


ENTRIES = 12  # Of each of three writers.
ADD = "redis.call('INCR', KEYS[2]) return redis.call('XADD', KEYS[1], '*', 'z', 1, 'a', 2, 'z', 3)"


def add_entry(client, key, turn):
    """Add an entry by a plain command, a transaction or a script, and return its id."""
    add = f"XADD {key} * z 1 a 2 z 3"
    match turn % 3:
        case 0:
            return client(add)
        case 1:
            return client.multi(add, f"INCR {new_key()}")[0]
    return client(f'EVAL "{ADD}" 2 {key} {new_key()}')


def test_stream_ids_are_unique_rise_and_tell_the_time(nodes):
    key, acknowledged = new_key(), [(0, 0)]

    def write(node):
        for turn in range(ENTRIES):
            newest, began_ms = max(acknowledged), now_ms()
            added = tuple(map(int, add_entry(nodes[node], key, turn).split("-")))
            assert added > newest
            assert began_ms - CLOCK_DRIFT_MS_MAX <= added[0] <= now_ms() + CLOCK_DRIFT_MS_MAX
            acknowledged.append(added)

    together(3, write)
    # One transaction makes several ids within a millisecond.
    burst = nodes[3].multi(*[f"XADD {key} * f 1"] * 20)
    stored = [entry[0] for entry in nodes[4](f"XRANGE {key} - +")]
    assert stored == [f"{ms}-{number}" for ms, number in sorted(acknowledged[1:])] + burst
    assert len(set(stored)) == len(stored)


def test_the_fields_of_an_entry_keep_their_order(nodes):
    key = new_key()
    for turn in range(3):
        add_entry(nodes[turn], key, turn)
    assert [fields for _, fields in nodes[4](f"XRANGE {key} - +")] == [list("z1a2z3")] * 3


def read_beside_writers(nodes, keys, read):
    """Repeat `read` at two nodes while the others add entries, and then until it finds none.

    Return the sorted entries that were added, and those that each reader got.
    """
    got = [[], []]

    def write(node):
        streams = enumerate(itertools.islice(itertools.cycle(keys), ENTRIES))
        return [(key, add_entry(nodes[node], key, turn)) for turn, key in streams]

    def read_once(reader):
        entries = ids_of(read(nodes[3 + reader], reader, got[reader]))
        got[reader] += entries
        return entries

    with meanwhile(2, read_once):
        added = sorted(itertools.chain(*together(3, write)))
    for reader in range(2):
        wait_until(lambda reader=reader: not read_once(reader))
    return added, [sorted(each) for each in got]


def test_a_reader_that_goes_on_from_its_last_id_misses_no_entry(nodes):
    a, b = new_key(), new_key()

    def read(client, _, got):
        last = {a: "0", b: "0"} | dict(got)
        return client(f"XREAD COUNT 3 BLOCK 100 STREAMS {a} {b} {last[a]} {last[b]}")

    added, got = read_beside_writers(nodes, (a, b), read)
    assert got == [added, added]


def test_a_group_gives_each_entry_to_one_consumer_which_alone_has_it_in_its_history(nodes):
    a, b = new_key(), new_key()
    nodes[0].pipeline(*(f"XGROUP CREATE {key} g $ MKSTREAM" for key in (a, b)))

    def read(client, name, _):
        return client(f"XREADGROUP GROUP g {name} COUNT 3 BLOCK 100 STREAMS {a} {b} > >")

    added, got = read_beside_writers(nodes, (a, b), read)
    assert sorted(got[0] + got[1]) == added
    for name in range(2):
        history = nodes[name](f"XREADGROUP GROUP g {name} STREAMS {a} {b} 0 0")
        assert sorted(ids_of(history)) == got[name]


def test_of_simultaneous_claims_one_succeeds(nodes):
    key, hour_ms = new_key(), 3_600_000
    nodes[0](f"XGROUP CREATE {key} g $ MKSTREAM")
    ids = nodes[0].multi(*[f"XADD {key} * f 1"] * 20)
    nodes[0](f"XREADGROUP GROUP g gone STREAMS {key} >")
    nodes[0](f"XCLAIM {key} g gone 0 {spaced(ids)} IDLE {2 * hour_ms} JUSTID")

    def claim(node):
        claimed = []
        for each in ids:
            arguments = f"{key} g {node} {hour_ms} {each}"
            if node % 2:
                claimed += nodes[node](f"XCLAIM {arguments} JUSTID")
            else:
                claimed += nodes[node](f"XAUTOCLAIM {arguments} COUNT 1 JUSTID")[1]
        return claimed

    assert sorted(itertools.chain(*together(5, claim))) == sorted(ids)


# Transactions and scripts.


def test_a_transaction_that_is_left_or_has_a_bad_command_changes_nothing(nodes):
    for node in range(5):
        a, b, leaving = new_key(), new_key(), nodes.connect(node)
        nodes[node](f"MSET {a} 1 {b} 1")
        listing = f"CLIENT LIST ID {leaving('CLIENT ID')}"
        leaving.pipeline("MULTI", f"DEL {a}", f"DEL {b}")
        leaving.close()
        wait_until(lambda node=node, listing=listing: not nodes[node](listing))

        nodes[node].pipeline("MULTI", f"DEL {a}")
        with pytest.raises(ResponseError, match="wrong number of arguments"):
            nodes[node]("SET")
        with pytest.raises(ResponseError, match="Transaction discarded"):
            nodes[node].pipeline(f"DEL {b}", "EXEC")
        assert nodes[node + 1](f"MGET {a} {b}") == ["1", "1"]


def test_a_command_that_fails_in_a_transaction_or_script_undoes_no_other(nodes):
    script = (
        "redis.call('INCR', KEYS[1]) redis.call('SET', KEYS[2], 1) redis.call('LPOP', KEYS[2])"
    )
    for node in range(5):
        a, b, c = new_key(), new_key(), new_key()
        replies = nodes[node].multi(f"SET {a} x", f"LPOP {a}", f"RENAME {c} {b}", f"SET {b} 1")
        assert [isinstance(each, ResponseError) for each in replies] == [
            False,
            True,
            True,
            False,
        ]
        with pytest.raises(ResponseError, match="WRONGTYPE"):
            nodes[node](f'EVAL "{script}" 2 {b} {c}')
        assert nodes[node + 1](f"MGET {a} {b} {c}") == ["x", "2", "1"]


LARGE_HASH = "HSET {k} " + spaced(f"f{number} 1" for number in range(50))
SET_AND_DELETE = """EVAL "redis.call('SET', KEYS[1], 1) redis.call('DEL', KEYS[1])" 1 {k}"""
# For each state of the watched key: what modifies it in Redis 7.2, and what does not.
WATCHED = {
    "SET {k} 1": (
        [
            "SET {k} 1",
            "SET {k} 2; SET {k} 1",
            "EXPIRE {k} 9999",
            "RENAME {k} {o}; RENAME {o} {k}",
            "MOVE {k} 3",
            "GETEX {k} EX 9999",
            "APPEND {k} x",
        ],
        ["SETNX {k} 2", "PERSIST {k}", "COPY {k} {o}"],
    ),
    "HSET {k} a 1 b 2": (["HSET {k} a 1"], ["HDEL {k} z"]),
    LARGE_HASH: (["HSET {k} f1 1", "HINCRBY {k} f1 0"], []),
    "RPUSH {k} a b": (
        ["LSET {k} 0 a", "LMOVE {k} {k} LEFT LEFT", "LTRIM {k} 0 -1"],
        ["LREM {k} 0 z"],
    ),
    "ZADD {k} 1 a 2 b": (["ZINCRBY {k} 1 a"], ["ZADD {k} 1 a"]),
    "SADD {k} a b": (["SMOVE {k} {o} a", "SUNIONSTORE {k} {k}"], ["SADD {k} a"]),
    "XADD {k} 1-1 a 1": (["XDEL {k} 1-1"], ["XTRIM {k} MAXLEN 9"]),
    "DEL {k}": (
        [
            "SET {k} 1; DEL {k}",
            "RPUSH {k} a; LPOP {k}",
            "SET {k} 1 PX 1",
            "MULTI; SET {k} 1; DEL {k}; EXEC",
            "MULTI; SET {k} 1; SET {o} 1; DEL {k}; EXEC",
            SET_AND_DELETE,
        ],
        ["DEL {k}", "LPOP {k}", "SUNIONSTORE {k} {o}"],
    ),
}


def test_exec_fails_if_and_only_if_a_watched_key_was_modified(nodes):
    node = 0
    for state, (modifying, harmless) in WATCHED.items():
        for change in modifying + harmless:
            node, names = node + 1, {"k": new_key(), "o": new_key()}
            nodes[node](state.format(**names))
            nodes[node + 1](f"WATCH {names['k']}")
            for command in change.format(**names).split(";"):
                nodes[node + 2](command)
            reply = nodes[node + 1].multi(f"SET {new_key()} 1")
            assert reply == (None if change in modifying else ["OK"]), (state, change)


def test_of_transactions_that_watch_each_others_keys_one_commits(nodes):
    for _ in range(8):
        keys = [new_key() for _ in range(3)]
        for node in range(3):
            nodes[node](f"WATCH {spaced(keys)}")
        replies = together(3, lambda node, keys=keys: nodes[node].multi(f"SET {keys[node]} 1"))
        assert replies.count(["OK"]) == 1


def test_no_key_expires_in_the_middle_of_a_script(nodes):
    script = """
        local before = redis.call('EXISTS', unpack(KEYS))
        for i = 1, 1000 do redis.call('GET', KEYS[1]) end
        return {before, redis.call('EXISTS', unpack(KEYS))}
    """
    for node, tag in enumerate(("", "{tag}", "", "{tag}")):
        keys, deadline_ms = [tag + new_key() for _ in range(4)], now_ms() + 300
        nodes[node].multi(*(f"SET {key} 1 PXAT {deadline_ms}" for key in keys))
        # The scripts follow each other closely, so one of them runs at the deadline.
        before = len(keys)
        while before:
            before, after = nodes[node + 1](f'EVAL "{script}" 4 {spaced(keys)}')
            assert after == before
            assert now_ms() < deadline_ms + TIMEOUT_MS, "the keys never expire"


def test_every_node_finds_a_script_that_one_has_loaded_or_run(nodes):
    for node, command in itertools.product(range(5), ('SCRIPT LOAD "{}"', 'EVAL "{}" 0')):
        name = new_key()
        script = f"return '{name}'"
        nodes[node](command.format(script))
        digest = hashlib.sha1(script.encode()).hexdigest()
        assert nodes[node + 1](f"EVALSHA {digest} 0") == name


# Keys.


def test_commands_on_several_keys_are_atomic(nodes):
    keys, sets, lists = ([new_key() for _ in range(count)] for count in (4, 2, 2))
    nodes[0].pipeline(f"SADD {sets[0]} x", f"RPUSH {lists[0]} x")

    def look(node):
        assert len(set(nodes[node](f"MGET {spaced(keys)}"))) == 1
        assert nodes[node](f"SUNION {spaced(sets)}") == ["x"]
        assert nodes[node](f"EXISTS {spaced(lists)}") == 1

    with meanwhile(2, look):
        for turn in range(12):
            writer, way = nodes[2 + turn % 3], -1 if turn % 2 else 1
            writer(f"MSET {spaced(f'{key} {turn}' for key in keys)}")
            assert writer(f"SMOVE {spaced(sets[::way])} x") == 1
            assert writer(f"LMOVE {spaced(lists[::way])} LEFT LEFT") == "x"

    keys = [new_key() for _ in range(4)]
    won = together(5, lambda node: nodes[node](f"MSETNX {spaced(f'{k} {node}' for k in keys)}"))
    assert sum(won) == 1
    assert nodes[0](f"MGET {spaced(keys)}") == [str(won.index(1))] * 4


def test_a_deadline_outlasts_changes_of_the_value_and_moves_with_its_key(nodes):
    for node in range(5):
        a, b, deadline_ms = new_key(), new_key(), now_ms() + 3_600_000
        nodes[node].pipeline(
            f"RPUSH {a} 1 2", f"PEXPIREAT {a} {deadline_ms}", f"SET {b} 1 EX 99"
        )
        nodes[node + 1].pipeline(
            f"RENAME {a} {b}", f"LPUSH {b} 0", f"COPY {b} {a}", f"LMOVE {a} {b} LEFT LEFT"
        )
        assert [nodes[node + 2](f"PEXPIRETIME {key}") for key in (a, b)] == [deadline_ms] * 2


def scan(clients, command, between_pages):
    """Follow the cursor from client to client, and return all pages as one list."""
    found, cursor = [], "0"
    for page in range(1_000):
        cursor, some = clients[page % 5](command.format(cursor))
        found += some
        if cursor == "0":
            assert page > 1, "nothing has happened during the scan"
            return found
        between_pages(page)
    pytest.fail("the scan does not end")


@pytest.mark.parametrize("database", [0, 5])
def test_a_scan_returns_every_key_that_exists_throughout_and_none_that_was_gone(
    nodes, database
):
    clients = [nodes.connect(node, database) for node in range(5)]
    keys = [f"scan:{'{tag}' * (number % 2)}{number}" for number in range(80)]
    clients[0](f"MSET {spaced(f'{key} 1' for key in keys)} scan:gone 1")
    clients[1]("DEL scan:gone")

    def rewrite(page):
        client, key, other = clients[page % 5 - 2], keys[page * 7 % 80], keys[page * 11 % 80]
        client.multi(f"DEL {key}", f"HSET {key} {spaced(range(80))}")
        client.pipeline("SET spare 1", f"RENAME spare {other}")
        client.pipeline(f"SET scan:{{tag}}new{page} 1", f"DEL scan:{{tag}}new{page - 1}")

    found = scan(clients, "SCAN {} MATCH scan:* COUNT 20", rewrite)
    assert {key for key in found if "new" not in key} == set(keys)


def doubled(numbers):
    return spaced(f"{number} {number}" for number in numbers)


# The scan, the collection, its change after the first page, and the members that stay.
CHANGES = {
    "hash grows": ("H", f"HSET k {doubled(range(30))}", f"HSET k {doubled(range(30, 99))}", 0),
    "hash shrinks": ("H", f"HSET k {doubled(range(30))}", f"HDEL k {spaced(range(10))}", 10),
    "value grows": ("H", f"HSET k {doubled(range(30))}", f"HSET k 3 {'x' * 900}", 0),
    "fields get lives": (
        "H",
        f"HSET k {doubled(range(30))}",
        "HEXPIRE k 9999 FIELDS 2 3 17",
        0,
    ),
    "set shrinks": ("S", f"SADD k {spaced(range(30))}", f"SREM k {spaced(range(10))}", 10),
    "scores change": ("Z", f"ZADD k {doubled(range(30))}", "ZADD k -1 29 -2 28 99 0 98 1", 0),
    "pop": ("Z", f"ZADD k {doubled(range(30))}", "ZPOPMIN k 20", 20),
    "trim by score": ("Z", f"ZADD k {doubled(range(30))}", "ZREMRANGEBYSCORE k 0 19", 20),
    "trim by rank": ("Z", f"ZADD k {doubled(range(30))}", "ZREMRANGEBYRANK k 0 19", 20),
}


@pytest.mark.parametrize("name", CHANGES)
def test_a_scan_of_a_changing_collection_returns_every_member_that_stays(nodes, name):
    (kind, fill, change, first_that_stays), key = CHANGES[name], new_key()
    nodes[0](fill.replace(" k ", f" {key} "))

    def change_once(page):
        if page == 0:
            nodes[3](change.replace(" k ", f" {key} "))

    found = scan(nodes, f"{kind}SCAN {key} {{}} COUNT 3", change_once)
    members = found if kind == "S" else found[::2]
    assert set(map(int, members)) >= set(range(first_that_stays, 30))


def test_a_scan_that_starts_again_gives_a_script_pages_that_it_can_unpack(nodes):
    key = new_key()
    script = (
        "local page = redis.call('ZSCAN', KEYS[1], ARGV[1], 'COUNT', 1000) "
        "return {page[1], {unpack(page[2])}}"
    )
    nodes[0](f"ZADD {key} {spaced(f'{n} {n}' for n in range(4_500))}")

    def rewrite_once(page):
        if page == 0:
            nodes[3](f"ZUNIONSTORE {key} 1 {key}")

    command = f'EVAL "{script}" 1 {key} '.replace("{", "{{").replace("}", "}}") + "{}"
    assert set(map(int, scan(nodes, command, rewrite_once))) == set(range(4_500))


def test_a_script_can_scan_a_set_that_it_has_just_created(nodes):
    key = new_key()
    create = "for n = 1, 60 do redis.call('SADD', KEYS[1], n) end"
    scan_all = (
        "local cursor, count = '0', 0 repeat "
        "local page = redis.call('SSCAN', KEYS[1], cursor) "
        "cursor, count = page[1], count + #page[2] until cursor == '0' return count"
    )
    assert nodes[0](f'EVAL "{create} {scan_all}" 1 {new_key()}') == 60

    cursor, found = nodes[0](
        f"EVAL \"{create} return redis.call('SSCAN', KEYS[1], 0)\" 1 {key}"
    )
    nodes[1].multi(f"DEL {key}", f"SADD {key} {spaced(range(60, 0, -1))}")
    while cursor != "0":
        cursor, some = nodes[2](f"SSCAN {key} {cursor}")
        found += some
    assert set(map(int, found)) == set(range(1, 61))


# Publish/subscribe.


@pytest.mark.parametrize(
    ("kind", "publish"), [("", "PUBLISH"), ("P", "PUBLISH"), ("S", "SPUBLISH")]
)
def test_a_subscription_begins_and_ends_with_its_reply(nodes, kind, publish):
    for node in range(5):
        channel, listener = new_key(), nodes.connect(node)
        nodes[node + 1](f"{publish} {channel} early")
        listener(f"{kind}SUBSCRIBE {channel}")
        assert [nodes[node + by](f"{publish} {channel} {by}") for by in (1, 2)] == [1, 1]
        listener.send(f"{kind}UNSUBSCRIBE {channel}")
        assert [listener.read()[-1] for _ in range(3)] == ["1", "2", 0]
        assert nodes[node + 3](f"{publish} {channel} late") == 0
        assert listener("PING") == "PONG"


def test_a_message_is_heard_only_after_the_writes_that_were_sent_before_it(nodes):
    channel, listener = new_key(), nodes.connect(3)
    listener(f"SUBSCRIBE {channel}")
    for turn in range(18):
        key, writer = new_key(), nodes[turn % 3]
        write, publish = f"SET {key} 1", f"PUBLISH {channel} {key}"
        commands = (write, publish) if turn % 2 else ("MULTI", publish, write, "EXEC")
        writer.send(*commands)
        assert nodes[4](f"GET {listener.read()[2]}") == "1"
        for _ in commands:
            writer.read()


def test_subscribers_hear_the_messages_of_one_connection_in_order(nodes):
    channel, listeners, commands = new_key(), [nodes.connect(1), nodes.connect(3)], []
    for listener in listeners:
        listener(f"SUBSCRIBE {channel}")
    script = "redis.call('SET', KEYS[1], 1) redis.call('PUBLISH', ARGV[1], ARGV[2])"
    ways = list("PPMMSSPSMP" * 3)  # Plain, in MULTI and by a script: each after each.
    for number, way in enumerate(ways):
        publish = f"PUBLISH {channel} {number}"
        commands += {
            "P": [publish],
            "M": ["MULTI", f"MSET {new_key()} 1 {new_key()} 1", publish, "EXEC"],
            "S": [f'EVAL "{script}" 1 {new_key()} {channel} {number}'],
        }[way]
    nodes[1].pipeline(*commands)
    for listener in listeners:
        assert [int(listener.read()[2]) for _ in ways] == list(range(len(ways)))
