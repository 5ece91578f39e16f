"""A change to a large string costs what it changes, and every reader gets the string whole."""

from random import Random

import pytest

from anel.data import row
from anel.data.clustering import decode_bytes
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import one_row, prefix_of_key, suffix_in
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.kit.pieced_strings import is_piece, pieces_in
from anel.errors import AnelError
from anel.programs import rows
from anel.raft.local_reads import LocalReads
from anel.simulation.groupings import LOCKS, ONE_GROUP
from anel.simulation.workloads.cql_clients import CqlClients, decode_rows
from anel.storage.summary import after
from tests.kit.passing import PassingRing
from tests.kit.redis_doors import Doors
from tests.kit.slicing import slice_finely, split_strings
from tests.simulation.scenarios import test_packed_hashes

SELECT = "SELECT key, element, type, value FROM redis.data"
OF_TAG = f"{SELECT} WHERE tag = 0x74"
OF_A = "WHERE tag = 0x74 AND key = 0x7b747d61 AND element = 0x"
TEXT = "abcdefghijklmnopqrstuvwxyz"


class Ring(Doors):
    """A ring whose changed strings go into pieces of five bytes, unless `splits` is False."""

    select, restore = test_packed_hashes.Ring.select, test_packed_hashes.Ring.restore

    def __init__(self, *, splits=True, **options):
        super().__init__(**options)
        self._cql = CqlClients(self.ring, ConsistencyLevel.QUORUM)
        self.splits = splits

    def ask(self, *given):
        with pytest.MonkeyPatch.context() as patch:
            if self.splits:
                split_strings(patch)
            return super().ask(*given)

    def pieced(self):
        """Count the strings in pieces."""
        self.world.run(200)
        page = self.node(0).store.page(REDIS_TABLE_ID, after(REDIS_TABLE_ID), 10_000, 1 << 30)
        return sum(pieces_in(raw) is not None for _, raw in page.records)

    def pieces(self, index):
        """Return a node's records of the pieces of `{t}a`."""
        store = self.node(index).store
        page = store.page(REDIS_TABLE_ID, after(REDIS_TABLE_ID), 10_000, 1 << 30)
        return [each for each in page.records if b"{t}a" in each[0] and is_piece(each[0])]

    def begin_cql(self, text, through=0, level=None):
        answers, machine = [], self.ring.machines[self.indexes[through]]
        self._cql.run(machine, text, answers.append, level=level)
        return answers

    def cql(self, text, through=0, level=None):
        answers = self.begin_cql(text, through, level)
        assert self.world.run(10_000, lambda: bool(answers))
        assert not isinstance(answers[0], AnelError), answers[0]
        return answers[0]

    def fill(self):
        for command in (
            f"APPEND {{t}}a {TEXT}",
            "EXPIREAT {t}a 4000000000",
            "SET {t}b text",
            f"APPEND {{t}}c {TEXT}",
            f"SETRANGE {{t}}d\0 9 {TEXT}",
            f"APPEND other {TEXT}",
        ):
            self.ask(0, command)
        # Unlike SET, this leaves the pieces to the purge.
        self.cql(f"UPDATE redis.data SET value = 0x31 {OF_A.replace('7d61', '7d63')}")
        return self


def test_random_commands_get_the_same_replies_in_both_forms():
    forms = (
        *("APPEND K T", "APPEND K T", "SETRANGE K N T", "SET K T", "DEL K", "RPUSH K T"),
        *("SETBIT K B 1", "SETBIT K B 0", "BITFIELD K SET u7 B 65 GET u16 N", "BITOP OR K K K"),
        *("GET K", "MGET K K", "STRLEN K", "GETRANGE K N -2", "GETRANGE K N N", "GETBIT K B"),
        *("BITCOUNT K", "BITCOUNT K N N", "BITPOS K 1 N", "LCS K K", "TYPE K", "GETDEL K"),
        *("EXPIREAT K 4000000000", "GETEX K EXAT 4000000001", "PERSIST K", "EXPIRETIME K"),
        *("COPY K K REPLACE", "RENAME K K", "MEMORY USAGE K", "SET K T IFEQ T GET", "INCR K"),
    )
    choices = {
        "K": ("{t}a", "{t}b", "c"),
        "T": ("7", "12345", "0123456789ab"),
        "N": (0, 1, 4, 5, 9, 10, 23),
        "B": (1, 9, 33, 41, 81, 201),  # They leave the bytes within ASCII.
    }
    for grouping in (ONE_GROUP, LOCKS):
        rings, random = [Ring(splits=each, ring=grouping) for each in (True, False)], Random(1)
        for number in range(150):
            commands = [
                [random.choice(choices.get(word, [word])) for word in form.split()]
                for form in random.choices(forms, k=random.choice((1, 1, 6)))
            ]
            if len(commands) > 1:
                commands = ["MULTI", *commands, "EXEC"]
            replies = [repr(ring.ask(number % 3, *commands)) for ring in rings]
            assert replies[0] == replies[1], commands
        assert rings[0].ask(0, "DEL c", f"APPEND c {TEXT}") == "26"
        assert rings[0].pieced() > rings[1].pieced() == 0


@pytest.mark.parametrize(
    ("nodes", "copies"), [(3, 3), (3, 1), (5, 3)], ids=["replica", "only copy", "no copy"]
)
def test_every_way_to_read_a_string_gives_it_whole(nodes, copies):
    ring = Ring(copies=copies, ring={"nodes": nodes}).fill()
    ring.doors += [ring._open(index) for index in range(3, nodes)]
    ring.ask(0, "RPUSH list t", f"SET whole {TEXT}")
    dumped = ring.call(ring.connect(0), b"DUMP whole")
    for through in range(nodes):
        assert ring.ask(through, "GET {t}a") == TEXT
        assert ring.ask(through, "MGET {t}a {t}b other") == [TEXT, "text", TEXT]
        assert ring.pipe(through, "GET {t}b", "GET {t}a").replies() == ["text", TEXT]
        assert ring.pipe(through, "SET {t}e 1", "GET {t}a").replies() == ["OK", TEXT]
        assert ring.ask(through, "SORT list BY nosort GET {*}a") == [TEXT]
        assert ring.ask(through, "OBJECT ENCODING other") == "raw"
        assert ring.call(ring.connect(through), b"DUMP other") == dumped
    assert "other" in ring.ask(0, "SCAN 0 COUNT 1000 TYPE string")[1]


def test_a_weak_read_needs_no_majority_even_on_a_node_without_a_copy():
    ring = Ring(consistency="ONE", ring={"nodes": 5}).fill()
    ring.doors += [ring._open(index) for index in (3, 4)]
    ring.world.run(200)
    ring.stop(0)
    ring.stop(1)
    ring.world.run(15_000)
    for through in (2, 3):
        assert ring.ask(through, "MGET {t}a {t}b {t}a") == [TEXT, "text", TEXT]
        found = ring.cql(f"SELECT value FROM redis.data {OF_A}", through, ConsistencyLevel.ONE)
        assert decode_rows(found) == [{"value": TEXT.encode()}]


@pytest.mark.parametrize("level", [ConsistencyLevel.ONE, ConsistencyLevel.QUORUM])
def test_no_reader_gets_a_mixture_of_two_values(level, monkeypatch):
    slice_finely(monkeypatch)
    monkeypatch.setattr("anel.doors.kit.pieced_strings.RANGE_RECORDS_MAX", 2)
    ring = Ring(consistency=level.name, ring={"nodes": 5})
    ring.doors += [ring._open(index) for index in (3, 4)]
    ring.ask(0, "APPEND {t}a " + "0" * 40)
    ring.world.run(200)
    selects, gets = [], []
    for number in range(60):
        ring.begin(0, "SETRANGE {t}a 0 " + str(number % 10) * 40, settle_ms=0)
        selects.append(ring.begin_cql(OF_TAG, number % 5, level))
        gets.append(ring.begin(number % 5, "GET {t}a", settle_ms=0))
        ring.world.run(3)
    assert ring.world.run(10_000, lambda: all(selects))
    values = [decode_rows(each[0])[0]["value"].decode() for each in selects]
    values += [each.reply() for each in gets]
    assert all(value == value[0] * 40 for value in values)
    assert len(set(values)) > 2


def test_a_piece_that_a_repair_brings_ahead_of_the_log_tears_no_read():
    ring = Ring(consistency="ONE")
    ring.ask(0, "APPEND {t}a 0000000000")
    ring.world.run(200)
    leader, behind = 0, 2
    for other in ring.ids[:behind]:
        ring.world.cut(other, ring.ids[behind])
    ring.ask(leader, "SETRANGE {t}a 0 1111111111")
    ring.world.run(50)
    key, raw = ring.pieces(leader)[-1]
    repair = one_row(row.stamp_of(raw), prefix_of_key(key), suffix_in(key), raw)
    ring.node(behind).store.apply(repair)
    reads = [ring.begin(behind, each) for each in ("GET {t}a", "GETRANGE {t}a 0 -1")]
    ring.world.heal()
    assert {each.reply() for each in reads} <= {"0" * 10, "1" * 10}


def test_a_get_at_a_follower_asks_the_leader_once(monkeypatch):
    ring = Ring().fill()
    ring.world.run(200)
    ask, asked = LocalReads._ask, []
    monkeypatch.setattr(LocalReads, "_ask", lambda *given: asked.append(ask(*given)))
    assert ring.ask(1, "GET {t}a") == TEXT
    assert len(asked) == 1


def test_cql_shows_the_same_rows_in_both_forms_in_any_order_and_pages(monkeypatch):
    ring, plain = Ring().fill(), Ring(splits=False).fill()
    assert (ring.pieced(), plain.pieced()) == (3, 0)
    monkeypatch.setattr("anel.doors.cql.foreign.string_rows.RANGE_BYTES_MAX", 1)
    for text in (
        SELECT,
        OF_TAG,
        f"{OF_TAG} ORDER BY key DESC",
        f"{OF_TAG} AND key IN (0x7b747d61, 0x7b747d62, 0x7b747d6400) AND element = 0x",
        f"{OF_TAG} AND key = 0x7b747d61 AND element > 0x",
        f"{SELECT} {OF_A}",
        f"{SELECT} PER PARTITION LIMIT 2",
        "SELECT count(*) FROM redis.data",
    ):
        for page_size in (0, 1):
            assert ring.select(text, page_size) == plain.select(text), text
    assert ring.select(f"SELECT ttl(value) AS left FROM redis.data {OF_A}")[0]["left"]


@pytest.mark.parametrize(
    "write",
    [
        f"UPDATE redis.data SET value = 0x31 {OF_A}",
        f"UPDATE redis.data USING TTL 1 SET value = 0x31 {OF_A}",
        f"UPDATE redis.data SET type = 0 {OF_A}",
        f"UPDATE redis.data SET value = 0x31 {OF_A} IF value = 0x{TEXT.encode().hex()}",
        f"UPDATE redis.data SET value = 0x31 {OF_A} IF type = 0",
        f"UPDATE redis.data SET value = 0x31 {OF_A} IF value = 0x",
        f"DELETE value FROM redis.data {OF_A}",
        f"DELETE type FROM redis.data {OF_A}",
        f"DELETE FROM redis.data {OF_A}",
        "DELETE FROM redis.data WHERE tag = 0x74",
        "DELETE FROM redis.data WHERE tag = 0x74 AND key = 0x7b747d61 AND element > 0x",
        "DELETE FROM redis.data WHERE tag = 0x74 AND key = 0x7b747d61 AND element >= 0x",
        "DELETE FROM redis.data WHERE tag = 0x74 AND (key, element) >= (0x7b747d6400, 0x00)",
        "DELETE FROM redis.data WHERE tag = 0x74 AND key > 0x7b747d61",
        "BEGIN BATCH DELETE FROM redis.data WHERE tag = 0x74; "
        f"UPDATE redis.data SET type = 0 {OF_A}; APPLY BATCH",
        "INSERT INTO redis.data (tag, key, element, type) VALUES (0x74, 0x7b747d61, 0x, 0)",
    ],
)
def test_a_write_through_cql_has_the_same_effect_on_both_forms(write):
    effects = []
    for ring in (Ring().fill(), Ring(splits=False).fill()):
        answer = ring.cql(write)
        ring.world.run(2_000)
        reads = "MULTI", "GET {t}a", "EXPIRETIME {t}a", "APPEND {t}a more", "GET {t}a", "EXEC"
        told = decode_rows(answer) if " IF " in write else None
        effects.append((told, ring.select(OF_TAG), ring.ask(0, *reads)))
    assert effects[0] == effects[1]


def test_a_string_that_has_lost_pieces_is_refused_and_can_be_deleted():
    ring = Ring().fill()
    element = decode_bytes(ring.pieces(0)[0][0].partition(b"{t}a\0\0")[2], 0)[0]
    ring.cql(f"DELETE FROM redis.data {OF_A}{element.hex()}")
    assert isinstance(ring.ask(0, "GET {t}a"), ConnectionError)
    ring.cql(f"DELETE FROM redis.data {OF_A}")
    assert ring.ask(0, "GET {t}a") is None


def test_a_merge_brings_a_missing_string_back_and_leaves_a_changed_one():
    source, ring = Ring().fill(), Ring().fill()
    ring.ask(0, "DEL {t}a", "SETRANGE other 7 changed")
    source.world.run(200)
    ring.restore(source)
    assert ring.ask(0, "GET other") == "abcdefgchangedopqrstuvwxyz"
    assert ring.ask(0, "APPEND {t}a !", "EXPIRETIME {t}a") == "4000000000"
    assert ring.select(OF_TAG)[0]["value"] == f"{TEXT}!".encode()


@pytest.mark.parametrize(
    ("ending", "rows_left"), [("DEL large", 2), ("SET kept 1", 3), ("PEXPIRE large 1", 2)]
)
def test_a_purge_frees_the_pieces_of_a_string_that_has_ended(ending, rows_left):
    ring = PassingRing()
    ring.ask(0, "DEL kept", "SETRANGE kept 300000 x", "SETRANGE large 300000 x", "SET gone 1")
    ring.world.run(200)
    pieces = (ring.rows(0) - 3) // 2
    assert pieces > 1
    ring.ask(0, ending)
    ring.world.run(100)
    wish = ring.wish()
    for index in range(3):
        ring.node(index).purging.settle_us = 0
        ring.node(index).disk_space.wanted_purge = wish
    ring.until(lambda: all(ring.rows(index) == rows_left + pieces for index in range(3)))
    assert ring.ask(0, "MGET kept large").count("\0" * 300_000 + "x") == 1


@pytest.mark.parametrize(
    "options",
    [{"ring": ONE_GROUP}, {"ring": LOCKS}, {"copies": 1}],
    ids=["one group", "locks", "only copy"],
)
def test_a_string_that_is_rewritten_again_and_again_leaves_no_pieces_behind(options):
    ring, value = Ring(splits=False, **options), "v" * 300_000

    def stored_bytes():
        ring.world.run(200)
        stores = (ring.node(index).store for index in range(3))
        pages = (
            each.page(REDIS_TABLE_ID, after(REDIS_TABLE_ID), 10_000, 1 << 30) for each in stores
        )
        return max(sum(len(raw) for _, raw in page.records) for page in pages)

    for number, commands in enumerate(
        4 * [[f"SET a {value}"]]
        + [
            [f"SET a {value} EX 100"],
            [f"MSET a {value} b 1"],
            ["DEL a", f"SET a {value}"],
            ["SET b 1", "SET b 2", f"SET a {value}"],
            ["MULTI", "APPEND a 1", f"SET a {value}", "SETRANGE a 0 w", "GET b", "EXEC"],
            ["MULTI", "APPEND a 1", "SADD s 1", "RENAME s a", "EXEC", f"SET a {value}"],
        ]
    ):
        ring.ask(number % 3, *commands)
        assert ring.ask(0, "EXPIRE a 100") == ring.ask(0, "EXPIRE a 200") == "1"
        assert len(value) < stored_bytes() < 1.1 * len(value), number
        assert ring.ask(1, "GET a")[1:] == value[1:]


def test_pieces_count_against_no_limit_that_the_whole_string_would_not(monkeypatch):
    ring = Ring().fill()
    monkeypatch.setattr(rows, "GROUP_READ_BYTES_MAX", 10)
    assert ring.ask(0, "BITOP OR {t}x {t}a {t}b") == "26"
    assert ring.ask(0, "GETRANGE {t}a 0 -1") == TEXT
    assert ring.ask(0, "BITCOUNT {t}a 0 -1") == ring.ask(0, "BITCOUNT {t}a")
    assert ring.ask(0, "BITPOS {t}a 1") == "1"
