"""A small hash is one row, and Redis, CQL and restores treat it like a hash with a row per field."""

from itertools import chain
from random import Random
from unittest.mock import Mock

import pytest

from anel.backup.reading.copies import Copies, NodeCopy
from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.packed_hashes import split_head
from anel.data.redis_rows import PATCH
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.cql.serial_rows import SerialRows
from anel.doors.resp import layout
from anel.doors.resp.programs import fetching, key_view, member_scans
from anel.doors.resp.programs.types import hashes
from anel.limits import RESP_FETCHED_BYTES_MAX, RESP_NAMED_BYTES_MAX
from anel.programs import rows
from anel.programs.transactions import shares
from anel.simulation.groupings import LOCKS, ONE_GROUP
from anel.simulation.workloads.cql_clients import CqlClients, decode_rows
from anel.storage.summary import after
from tests.kit.passing import PassingRing
from tests.kit.redis_doors import Doors
from tests.kit.slicing import slice_finely
from tests.simulation.storms.backup_storm import MemoryCopy
from tests.simulation.storms.restores import SimulatedLink, plan_for, restore

SELECT = "SELECT key, element, type, value FROM redis.data"
OF_TAG = f"{SELECT} WHERE tag = 0x74"
MANY = [f"f{number // 2}" for number in range(260)]  # Fields and values, too many to be packed.

LONG = "x" * 200  # A patch is written only if it is shorter than its hash.


class Ring(Doors):
    """A ring whose new hashes are packed, unless `packs` is False."""

    def __init__(self, *, packs=True):
        super().__init__()
        self._cql = CqlClients(self.ring, ConsistencyLevel.QUORUM)
        self.packs = packs

    def ask(self, *given):
        with pytest.MonkeyPatch.context() as patch:
            if not self.packs:
                patch.setattr(hashes, "_PACKED_FIELDS_MAX", 0)
            return super().ask(*given)

    def stored(self):
        self.world.run(200)
        page = self.node(0).store.page(REDIS_TABLE_ID, after(REDIS_TABLE_ID), 10_000, 1 << 30)
        return [raw for _, raw in page.records if not row.is_deleted(raw)]

    def packed(self):
        return [fields for raw in self.stored() if (fields := split_head(raw)[1])]

    def select(self, text, page_size=0):
        rows, state, pages = [], None, []
        while True:
            paging = {"page_size": page_size, "paging_state": state}
            self._cql.run(self.ring.machines[0], text, pages.append, **paging)
            assert self.world.run(5_000, lambda: bool(pages))
            rows += decode_rows(page := pages.pop())
            if not (state := page.paging_state):
                return rows

    def fill(self):
        for command in (
            f"HSET {{t}}a z 1 y {LONG} gone 3 x 4 \0 5",
            "HDEL {t}a gone",
            "SET {t}b text",
            ["HSET", "{t}c", *MANY],
            "DEL {t}c",  # Its rows stay between the next head and that head's fields.
            "HSET {t}c again 1 more 2",
            ["HSET", "{t}d\0", "", ""],
            "EXPIRE {t}d\0 1000",
            "HSET other f v",
        ):
            self.ask(0, command)
        return self

    def restore(self, source):
        machines = source.ring.machines
        backup = Copies(
            [NodeCopy.of(it.settings.node, MemoryCopy(it.store)) for it in machines]
        )
        link = SimulatedLink(self.ring, Random(1))
        return restore(backup, plan_for("backup", link.wall_ms())._replace(merge=True), link)


@pytest.fixture(params=["whole", "patched"])
def writing(request, monkeypatch):
    """Write changed hashes whole, or as the patches of a request that changes thousands."""
    if request.param == "patched":
        monkeypatch.setattr(key_view, "_WHOLE_HASHES_SHARE", 1 << 40)
    return request.param


def without_key_versions(rows):
    return [
        it | {"element": it["element"][8:], "value": it["value"][8 * (it["type"] == b"\4") :]}
        for it in rows
    ]


@pytest.mark.parametrize(
    "growth", [MANY, ["large", "x" * 4_000], ["c", "x" * 2_000, "d", "x" * 2_000]]
)
def test_a_hash_is_one_row_until_it_outgrows_that_and_a_cursor_goes_on(growth):
    ring = Ring()
    ring.ask(0, "HSET h b 1 a 2", "EXPIRE h 100")
    assert len(ring.stored()) == 1
    cursor, found = ring.ask(0, "HSCAN h 0 COUNT 1")
    ring.ask(0, ["HSET", "h", *growth])
    assert len(ring.stored()) == 1 + 4 + len(growth)
    assert (found, ring.ask(0, f"HSCAN h {cursor}")) == (["a", "2"], ["0", ["b", "1"]])
    assert ring.ask(0, "HGETALL h") == ["b", "1", "a", "2", *growth]
    assert int(ring.ask(0, "TTL h")) > 0


def test_a_hash_with_rows_keeps_them():
    ring = Ring(packs=False)
    ring.ask(0, "HSET old a 1", "MULTI", "HSET locked a 1", "RENAME locked moved", "EXEC")
    assert ring.packed() == []
    ring.packs = True
    ring.ask(0, "HSET old b 2", "MULTI", "HSET locked c 3", "RENAME locked new", "EXEC")
    assert ring.packed() == [{b"c": b"3"}]
    assert ring.ask(0, "HGETALL old") == ["a", "1", "b", "2"]


def test_random_commands_get_the_same_replies_in_both_forms(monkeypatch, writing):
    monkeypatch.setattr(hashes, "_PACKED_FIELDS_MAX", 5)
    monkeypatch.setattr(member_scans, "_MARKS", 1)  # The two rings' key versions differ.
    packing, plain, random = Ring(), Ring(packs=False), Random(1)
    forms = (
        *(
            "HSET K F 1 F 2",
            "HSET K F 3",
            f"HSET K F {LONG}",
            "EXPIRE K 100000",
            "PERSIST K",
            "HDEL K F F",
            "HINCRBY K F 1",
            "HSETNX K F 4",
            "DEL K",
        ),
        *(
            "HGETALL K",
            "HSCAN K 3 COUNT 2",
            "HMGET K F F",
            "COPY K K REPLACE",
            "HRANDFIELD K 9",
        ),
    )
    choices = {"K": ("{t}a", "{t}b", "c"), "F": "abcdefg"}
    for _ in range(100):
        commands = [
            [random.choice(choices.get(word, [word])) for word in form.split()]
            for form in random.choices(forms, k=4)
        ]
        replies = [ring.ask(0, "MULTI", *commands, "EXEC") for ring in (packing, plain)]
        assert repr(replies[0]) == repr(replies[1]), commands
    assert any(PATCH in raw for raw in packing.stored()) == (writing == "patched")


@pytest.mark.parametrize("database", [0, 1])
def test_a_request_changes_more_packed_hashes_than_it_could_write_whole(monkeypatch, database):
    ring = Ring()
    client, keys = ring.connect(1, database), [f"h{number}" for number in range(20)]
    fields = {f"f{number}": "x" * 23 for number in range(128)}
    for key in keys:
        ring.ask(client, ["HSET", key, *chain.from_iterable(fields.items())])
    assert len(ring.packed()) == len(keys)
    monkeypatch.setattr(key_view, "GROUP_CHANGE_BYTES_MAX", 20_000)
    monkeypatch.setattr("anel.programs.rows.GROUP_READ_BYTES_MAX", 20_000)
    for number in range(40):  # Together, their changes would not fit either.
        fields[field := f"f{number}"] = value = f"{number:023}"
        changes = [f"HSET {key} {field} {value}" for key in keys]
        expiries = [f"EXPIRE {key} {number + 1}000" for key in keys]
        replies = ring.ask(client, "MULTI", *changes, *expiries, "EXEC")
        assert replies == ["0"] * len(keys) + ["1"] * len(keys)
    for key in keys:
        assert ring.ask(client, f"HGETALL {key}") == list(chain.from_iterable(fields.items()))
        assert int(ring.ask(client, f"TTL {key}")) > 39_000


def test_other_writes_pass_while_a_long_program_computes_its_patches(monkeypatch):
    ring, keys = Ring(), [f"h{number}" for number in range(20)]
    ring.ask(0, *(f"HSET {key} long {LONG}" for key in keys), "EXPIRE h0 100")
    monkeypatch.setattr(key_view, "_WHOLE_HASHES_SHARE", 1 << 40)
    monkeypatch.setattr(layout, "patch_of", spy := Mock(wraps=layout.patch_of))
    slice_finely(monkeypatch, pause_ms=10)
    changes = *(f"HSET {key} f 1" for key in keys), "PERSIST h0", "EXPIRE h1 100"
    large = ring.pipe(0, "MULTI", *changes, "EXEC")
    assert ring.world.run(5_000, lambda: spy.called)
    assert ring.ask(1, "SET lock mine NX") == "OK"
    assert not large.is_answered
    assert large.reply() == ["1"] * len(changes)
    stamps = {row.stamp_of(raw) for raw in ring.stored() if PATCH in raw}
    assert len(stamps) == 1
    assert stamps.pop() > int(ring.ask(0, "ANEL.FENCE lock"))
    assert ring.ask(0, "MULTI", "HGET h0 f", "TTL h0", "PERSIST h1", "EXEC") == ["1", "-1", "1"]


def test_cql_shows_the_same_rows_in_both_forms_in_any_order_and_pages(writing):
    ring, plain = Ring().fill(), Ring(packs=False).fill()
    assert (len(ring.packed()), plain.packed()) == (4, [])
    for text in (
        SELECT,
        OF_TAG,
        f"{OF_TAG} ORDER BY key DESC",
        f"{SELECT} PER PARTITION LIMIT 2",
    ):
        expected = without_key_versions(plain.select(text))
        for page_size in (0, 1, 7):
            assert without_key_versions(ring.select(text, page_size)) == expected, (
                text,
                page_size,
            )
    of_key = f"{OF_TAG} AND key = 0x{b'{t}a'.hex()}"
    rows = ring.select(of_key)
    assert len(rows) == 9
    for at, each in enumerate(rows):
        element = f"0x{each['element'].hex()}"
        assert ring.select(f"{of_key} AND element = {element}") == [each]
        assert ring.select(f"{of_key} AND element = {element}07") == []
        assert ring.select(f"{of_key} AND element > {element}") == rows[at + 1 :]
        assert ring.select(f"{of_key} AND element < {element}") == rows[:at]
        backward = ring.select(f"{of_key} AND element >= {element} ORDER BY key DESC")
        assert backward[::-1] == rows[at:]


def test_cql_finds_each_field_once_if_the_hash_gets_rows_during_the_read(monkeypatch):
    ring, read_page = Ring(), SerialRows.read_page
    ring.ask(0, "HSET t a 1")

    def late(*given, **named):
        ring.begin(0, ["HSET", "t", *MANY], settle_ms=0)
        ring.ring.machines[0].env.set_timer(100, lambda: read_page(*given, **named))

    monkeypatch.setattr(SerialRows, "read_page", late)
    assert len(ring.select(f"{OF_TAG} AND key = 0x74 AND element > 0x")) == 2 + len(MANY)


def test_a_restore_writes_packed_hashes(writing):
    source, ring = Ring().fill(), Ring()
    assert any(PATCH in raw for raw in source.stored()) == (writing == "patched")
    assert min(ring.restore(source).tables["redis.data"].values()) >= 0
    assert ring.packed() == source.packed()
    for key in ("{t}a", "{t}c", "{t}d\0", "other"):
        assert ring.ask(1, f"HGETALL {key}") == source.ask(1, f"HGETALL {key}") != []
    assert int(ring.ask(1, "TTL {t}d\0")) > 0
    ring.ask(1, "HSET other f changed")
    for report in (ring.restore(source), source.restore(ring)):
        assert [it["names"] for it in report.left_out] == [["Redis key other in database 0"]]


def test_a_restore_recognises_a_string_that_has_replaced_a_packed_hash(writing):
    ring = Ring().fill()
    ring.ask(0, "SET {t}a text")
    assert any(PATCH in raw for raw in ring.stored()) == (writing == "patched")
    assert not ring.restore(ring).left_out


def test_a_purge_removes_void_patches_and_keeps_the_others(monkeypatch):
    ring, keys = PassingRing(), ("set", "rewritten", "patched")
    with monkeypatch.context() as patch:
        patch.setattr(key_view, "_WHOLE_HASHES_SHARE", 1 << 40)
        for key in keys:
            ring.ask(0, f"HSET {key} a {LONG} b 1")
            ring.ask(0, f"HSET {key} b secret")
    ring.ask(0, "SET set text")
    ring.ask(0, "HDEL rewritten b")
    ring.world.run(200)

    def secrets():
        bounds = REDIS_TABLE_ID, after(REDIS_TABLE_ID), 100, 1 << 30
        pages = [ring.node(index).store.page(*bounds) for index in range(3)]
        return sum(b"secret" in raw for page in pages for _, raw in page.records)

    assert secrets() == 3 * len(keys)
    wish = ring.wish()
    for index in range(3):
        ring.node(index).purging.settle_us = 0
        ring.node(index).disk_space.wanted_purge = wish
    ring.until(lambda: secrets() == 3)
    assert ring.ask(0, "GET set") == "text"
    assert ring.ask(0, "HGETALL rewritten") == ["a", LONG]
    assert ring.ask(0, "HGETALL patched") == ["a", LONG, "b", "secret"]


def test_a_string_that_has_replaced_a_patched_hash_takes_its_pieces_along(monkeypatch):
    monkeypatch.setattr(key_view, "_WHOLE_HASHES_SHARE", 1 << 40)
    ring = Ring()
    for command in (f"HSET k a {LONG * 10}", f"HSET k b {LONG * 7}", "SET k text"):
        ring.ask(0, command)
    ring.ask(0, "SETRANGE k 300000 x")
    head, *pieces = ring.stored()
    assert PATCH in head
    assert pieces
    ring.ask(0, "DEL k")
    assert ring.stored() == []


def largest_hashes(ring, client, keys):
    fields = {f"f{number:03}": "x" * 22 for number in range(128)} | {"f000": "x" * 147}
    for key in keys:
        ring.ask(client, ["HSET", key, *chain.from_iterable(fields.items())])
    return fields


@pytest.mark.parametrize("grouping", [ONE_GROUP, LOCKS], ids=["one group", "locks"])
@pytest.mark.parametrize("tag", ["{t}", ""])
def test_a_command_may_name_its_most_keys_as_packed_hashes(tag, grouping, monkeypatch):
    ring, keys = Doors(ring=grouping), [f"{tag}h{number}" for number in range(24)]
    largest_hashes(ring, 0, keys)
    strings = [f"{key}s" for key in keys[:16]]
    for key in strings:
        ring.ask(0, ["SET", key, "\0\0\0\1\4" * 800])  # It has the bytes of a hash's type.
    for module in (rows, shares):
        monkeypatch.setattr(
            module, "RESP_NAMED_BYTES_MAX", RESP_NAMED_BYTES_MAX * 16 // 131_072
        )
    for too_large in (keys, strings):
        assert "Q14" in str(ring.ask(0, "MULTI", ["DEL", *too_large], "EXEC"))
    assert ring.ask(0, ["EXISTS", *keys[:16]]) == "16"
    assert ring.ask(0, "MULTI", ["DEL", *keys[:16]], "EXEC") == ["16"]


def test_a_transaction_with_locks_fetches_packed_hashes_at_half_their_size(monkeypatch):
    ring, keys = Doors(ring=LOCKS), [f"h{number}" for number in range(30)]
    largest_hashes(ring, 0, keys)
    monkeypatch.setattr(fetching, "RESP_FETCHED_BYTES_MAX", RESP_FETCHED_BYTES_MAX // 1_000)
    copy = "COPY h0 other"  # Its keys have different tags, so the transaction fetches all rows.
    assert "may read" in str(ring.ask(0, "MULTI", copy, ["DEL", *keys], "EXEC"))
    assert ring.ask(0, "MULTI", copy, ["DEL", *keys[:20]], "EXEC") == ["1", "20"]


def test_a_request_may_change_as_many_packed_hashes_as_it_may_read(monkeypatch):
    ring, keys = Ring(), [f"{{t}}h{number}" for number in range(16)]
    largest_hashes(ring, 0, keys)
    monkeypatch.setattr(key_view, "RESP_REQUEST_BYTES_MAX", (48 << 20) * 16 // 131_072)
    changes = [f"HSET {key} f001 new" for key in keys]
    assert ring.ask(0, "MULTI", *changes, "EXEC") == ["0"] * len(keys)


@pytest.mark.parametrize("growth", ["new 1", f"f001 {LONG}"], ids=["fields", "bytes"])
def test_a_request_grows_more_hashes_than_it_could_give_rows(growth, monkeypatch):
    ring, keys = Ring(), [f"{{t}}h{number}" for number in range(20)]
    fields = largest_hashes(ring, 0, keys) | dict([growth.split()])
    monkeypatch.setattr(key_view, "GROUP_CHANGE_BYTES_MAX", 100_000)
    replies = ring.ask(0, "MULTI", *(f"HSET {key} {growth}" for key in keys), "EXEC")
    assert replies == [str(len(fields) - 128)] * len(keys)
    assert len(ring.packed()) == len(keys) - 1
    for key in keys:
        assert ring.ask(0, f"HGETALL {key}") == list(chain.from_iterable(fields.items()))
        assert ring.ask(0, f"HSET {key} f002 {'y' * 22}") == "0"
    assert ring.packed() == []


@pytest.mark.parametrize(
    "command", [["HEXPIRE", 100, "FIELDS", 1, "f001"], ["HSET", "f001", "x" * 5_000]]
)
def test_a_request_that_must_give_rows_to_too_many_hashes_does_nothing(command, monkeypatch):
    ring, keys = Ring(), [f"{{t}}h{number}" for number in range(20)]
    largest_hashes(ring, 0, keys)
    before = ring.stored()
    monkeypatch.setattr(key_view, "GROUP_CHANGE_BYTES_MAX", 100_000)
    reply = ring.ask(0, "MULTI", *([command[0], key, *command[1:]] for key in keys), "EXEC")
    assert "Q3: a command or transaction may change at most 100000 bytes" in str(reply)
    assert ring.stored() == before
