"""Rows of a backup come into a ring of nodes as ordinary requests."""

import msgspec
import pytest
from msgspec.structs import replace

from anel.backup.node.restore_service import Restoring
from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import ROW, TABLE_SIZE, prefix_of
from anel.data.replication import simple
from anel.data.schema.schema import Schema, Stamp, encode
from anel.data.schema.schema_state import Column, KeyspaceDefinition, TableDefinition
from anel.data.token import murmur3_token
from anel.doors.kit.backups.restore_orders import (
    Begin,
    Begun,
    Outcome,
    Put,
    PutRoles,
    TableFacts,
)
from anel.doors.kit.ring import spawn
from anel.doors.resp import layout
from anel.doors.resp.element_rows import Element, State, element_row, elements_start
from anel.errors import AnelError, InvalidRequest, UnknownTable
from anel.security import changes
from anel.security.audit import THE_NODE
from anel.security.role import Role
from tests.kit.ring import WholeRing

STAMP = Stamp(5, bytes(16))
COLUMNS = (Column("k", "blob", "partition"), Column("v", "blob"))


def backup() -> Schema:
    schema = Schema().create_keyspace("shop", KeyspaceDefinition(simple(3)), STAMP)
    schema = schema.create_table("shop", "plain", TableDefinition(COLUMNS), STAMP)
    return schema.create_table("shop", "serial", TableDefinition(COLUMNS, serial=True), STAMP)


def record(key: bytes, value: bytes, timestamp: int) -> tuple[bytes, bytes]:
    prefix = prefix_of(bytes(16), murmur3_token(key), key)[TABLE_SIZE:]
    return prefix + ROW, row.encode([row.liveness(timestamp), row.cell(b"v", value, timestamp)])


class Ring:
    """A simulated ring, and one of its nodes that takes rows in."""

    def __init__(self) -> None:
        town = WholeRing(rows=0, settle_ms=5_000)
        self.world, self.node = town.world, town.node(0)
        self.restoring = Restoring(self.node)

    def ask(self, order):
        found = []
        spawn(lambda: self.restoring.carry_out(order, THE_NODE), found.append)
        assert self.world.run(30_000, lambda: bool(found))
        return found[0]

    def begin(self, *may_hold: str) -> Begun | AnelError:
        return self.ask(Begin(encode(backup()), list(may_hold)))

    def put(self, table: str, *records: tuple[bytes, bytes], **part) -> Outcome | AnelError:
        return self.ask(Put(table, list(records), **part))

    def value(self, table: str, key: bytes) -> row.Entry:
        known = self.node.schema.table("shop", table)
        assert known is not None
        found: list[bytes | AnelError] = []
        name = prefix_of(known.id, murmur3_token(key), key) + ROW
        self.node.coordinator.read_row(known, name, ConsistencyLevel.QUORUM, found.append)
        assert self.world.run(5_000, lambda: bool(found))
        assert isinstance(found[0], bytes)
        return row.live(row.decode(found[0]), 0).cells[b"v", b""]


@pytest.fixture(scope="module")
def ring() -> Ring:
    ring = Ring()
    begun = ring.begin()
    assert isinstance(begun, Begun), begun
    assert list(begun.tables) == ["shop.plain", "shop.serial"]
    assert isinstance(begun.tables["shop.serial"], TableFacts)
    assert [facts.is_serial for facts in begun.tables.values()] == [False, True]
    return ring


def test_plain_rows_keep_their_timestamps_and_later_ones_win(ring: Ring) -> None:
    assert ring.put("shop.plain", record(b"a", b"old", 70)) == Outcome(1)
    assert ring.value("plain", b"a")[3:5] == (70, b"old")
    assert ring.put("shop.plain", record(b"a", b"older", 60)) == Outcome(1)
    assert ring.value("plain", b"a").value == b"old"


def test_serial_rows_are_put_once_and_never_over_others(ring: Ring) -> None:
    rows = [record(b"a", b"1", 70), record(b"b", b"2", 80)]
    assert ring.put("shop.serial", *rows) == Outcome(written=2)
    assert ring.put("shop.serial", *rows) == Outcome(same=2)
    assert ring.put("shop.serial", record(b"a", b"other", 90)) == Outcome(kept=1)
    cell = ring.value("serial", b"a")
    assert cell.value == b"1"
    assert cell.timestamp > 80


def test_tables_that_hold_rows_are_refused_unless_named(ring: Ring) -> None:
    ring.put("shop.plain", record(b"a", b"old", 70))
    refused = ring.begin()
    assert isinstance(refused, InvalidRequest)
    assert "shop.plain is not empty" in str(refused)
    ring.put("shop.serial", record(b"a", b"1", 70))
    assert isinstance(ring.begin("shop.plain"), InvalidRequest)
    assert isinstance(ring.begin("shop.plain", "shop.serial"), Begun)
    assert isinstance(ring.begin("*"), Begun)


def test_what_is_no_record_of_the_table_is_refused(ring: Ring) -> None:
    key, value = record(b"a", b"v", 1)
    for wrong in ((b"x" + key[1:], value), (key[:-1], value), (key, b"nonsense"), (b"", b"")):
        assert isinstance(ring.put("shop.plain", wrong), InvalidRequest)
    assert isinstance(ring.put("shop.nothing", (key, value)), UnknownTable)
    assert ring.put("shop.plain") == Outcome()


def list_rows(key: bytes) -> list[tuple[bytes, bytes]]:
    """Return the head and the three elements of a list, as a backup has them."""
    prefix, suffix = layout.place(bytes(TABLE_SIZE), key)
    head = layout.Head(layout.KeyType.LIST, State(7, 3).pack(), 1, None)
    rows = [(suffix, layout.head_row(head))] + [
        (elements_start(key, 7) + b"p%d\0\0" % number, element_row(Element(b"v"), 1))
        for number in range(3)
    ]
    return [(prefix[TABLE_SIZE:] + suffix, raw) for suffix, raw in rows]


def is_visible(ring: Ring, key: bytes) -> bool:
    table = ring.node.schema.table("redis", "data")
    found = []
    name = b"".join(layout.place(table.id, key))
    ring.node.coordinator.read_row(table, name, ConsistencyLevel.ALL, found.append)
    assert ring.world.run(5_000, lambda: bool(found))
    return layout.head_of(found[0], 0) is not None


def test_a_key_in_parts_is_visible_only_after_its_last_part(ring: Ring) -> None:
    head, first, *rest = list_rows(b"parts")
    staged = ring.put("redis.data", head, first, has_more=True).staged
    assert not is_visible(ring, b"parts")
    assert ring.put("redis.data", head, *rest, staged=staged) == Outcome(written=3)
    assert is_visible(ring, b"parts")
    assert ring.put("redis.data", head, *rest, staged=staged) == Outcome(same=3)


def test_a_key_whose_earlier_part_may_be_gone_is_not_completed() -> None:
    ring = Ring()
    head, first, *rest = list_rows(b"gone")
    staged = ring.put("redis.data", head, first, has_more=True).staged
    never_staged = replace(staged, life=staged.life + 1)
    assert "deleted or purged" in str(ring.put("redis.data", head, *rest, staged=never_staged))
    purging = ring.node.purging
    purging.progress = purging.progress._replace(instant=staged.issued)
    refusal = ring.put("redis.data", head, *rest, staged=staged)
    assert isinstance(refusal, InvalidRequest)
    assert "deleted or purged" in str(refusal)
    assert not is_visible(ring, b"gone")


def test_an_element_without_its_key_is_refused(ring: Ring) -> None:
    _, (key, value), *_ = list_rows(b"headless")
    for wrong in (key, key[:-1]):
        assert isinstance(ring.put("redis.data", (wrong, value)), InvalidRequest)


def test_roles_name_their_unreadable_keys_and_what_the_rings_own_lack(ring: Ring) -> None:
    def put(*roles: Role, is_dry_run: bool = False):
        return ring.ask(PutRoles(msgspec.msgpack.encode(roles), is_dry_run=is_dry_run))

    reader, admin = Role("reader").granted("data", "SELECT"), Role("admin", is_superuser=True)
    assert put(reader, admin) == Outcome(written=2)
    assert put(Role("reader"), Role("admin").granted("data", "MODIFY")) == Outcome(kept=2)
    for is_dry_run in (True, False):
        app = Role("app", secrets={"AWS4/KEY": b"of another ring"})
        outcome = put(reader.granted("data", "MODIFY"), app, is_dry_run=is_dry_run)
        assert outcome.lesser_roles == ["role reader"]
        assert outcome.unreadable_keys == ["access key KEY of role app"]


def test_only_a_declared_role_that_has_created_nothing_gets_its_former_id(ring: Ring) -> None:
    def roles(declared: list[str], **ids: str) -> bytes:
        creators = [Role(name, id=id_).granted("data", "CREATE") for name, id_ in ids.items()]
        record = Role("record", declared=dict.fromkeys(declared, ("role",)))
        return msgspec.msgpack.encode([*creators, record])

    ring.ask(PutRoles(roles(["idle", "busy", "new"], idle="", busy="own", new="", old="")))
    backup = roles(["idle", "busy", "old"], idle="a", busy="b", new="c", old="d")
    for is_dry_run, idle_id in ((True, ""), (False, "a")):
        outcome = ring.ask(PutRoles(backup, is_dry_run=is_dry_run))
        assert outcome.lesser_roles == ["role busy", "role new", "role old"]
        ids = {role.name: role.id for role in ring.node.roles if role.id}
        assert ids == {"busy": "own"} | ({"idle": idle_id} if idle_id else {})


def test_a_second_restore_gives_no_id_to_a_recreated_role_that_was_not_declared(
    ring: Ring,
) -> None:
    by_hand = Role("shop").granted("data", "CREATE")
    record = Role("applied", declared={"shop": ("role", "password"), "absent": ("role",)})
    ring.ask(PutRoles(msgspec.msgpack.encode([by_hand])))
    backup = msgspec.msgpack.encode([replace(by_hand, id="a"), Role("absent"), record])
    for _ in range(2):
        assert ring.ask(PutRoles(backup)).lesser_roles == ["role shop"]
    roles = {role.name: role for role in ring.node.roles}
    assert roles["shop"] == by_hand
    assert roles["applied"].declared == record.declared | {
        "shop": ("role", "password", "namesake")
    }


def test_a_recreated_role_gets_no_id_after_the_restore_of_a_backup_that_had_none(
    ring: Ring,
) -> None:
    by_hand = Role("till").granted("data", "CREATE")
    declared = by_hand.granted("data", "SELECT")
    record = Role("listed", declared={"till": ("role",)})
    ring.ask(PutRoles(msgspec.msgpack.encode([by_hand])))
    for id_ in ("", "a"):
        ring.ask(PutRoles(msgspec.msgpack.encode([replace(declared, id=id_), record])))
    assert ring.node.roles.get("till") == by_hand


def test_a_role_that_is_made_by_hand_after_a_declared_one_was_dropped_gets_no_id(
    ring: Ring,
) -> None:
    by_hand = Role("cart").granted("data", "CREATE")
    record = Role("given", declared={"cart": ("role",)})
    backup = msgspec.msgpack.encode([replace(by_hand, id="a"), record])
    roles, ended = ring.node.roles, []
    ring.ask(PutRoles(backup))
    roles.change("drop", lambda: changes.drop(roles, "cart"), ended.append)
    assert ring.world.run(5_000, lambda: ended == [None])
    ring.ask(PutRoles(msgspec.msgpack.encode([by_hand])))
    assert ring.ask(PutRoles(backup)).lesser_roles == ["role cart"]
    assert roles.get("cart") == by_hand
