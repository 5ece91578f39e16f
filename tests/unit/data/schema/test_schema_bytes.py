"""A schema's bytes: canonical, and those of earlier formats are read."""

import pytest

from anel.data.replication import by_datacenter, simple
from anel.data.schema.built_in import redis_schema
from anel.data.schema.schema import Schema, decode, encode
from anel.data.schema.schema_state import (
    Column,
    DroppedColumn,
    IndexDefinition,
    KeyspaceDefinition,
    OptionValue,
    Stamp,
    TableDefinition,
)
from anel.errors import CorruptData, UnknownFormat

# Keyspaces redis (factor 2, epoch 5), shop (made with factor 3 in
# first-copy mode, both altered since) with tables cart (emptied at 77) and gone (dropped), and
# old, dropped with its table t.
FORMAT_1 = bytes.fromhex(
    "019183a36f6c649601c0c0c08091c410fe3847283c916dbb4d7259382f6f30faa572656469739600929200c40"
    "09201c2929205c40002c081a4646174619300929200c400929594a3746167a4626c6f62a9706172746974696f"
    "6ec294a36b6579a4626c6f62aa636c7573746572696e67c294a7656c656d656e74a4626c6f62aa636c7573746"
    "572696e67c294a474797065a774696e79696e74a7726567756c6172c294a576616c7565a4626c6f62a7726567"
    "756c6172c2c30090a473686f7096009292cf00060a24181e4000c4106e6e6e6e6e6e6e6e6e6e6e6e6e6e6e6e9"
    "203c39292cf00060a24181e4009c4106d6d6d6d6d6d6d6d6d6d6d6d6d6d6d6d019292cf00060a24181e4009c4"
    "106d6d6d6d6d6d6d6d6d6d6d6d6d6d6d6dc282a46361727493009292cf00060a24181e4001c4106e6e6e6e6e6"
    "e6e6e6e6e6e6e6e6e6e6e929394a16ba4626c6f62a9706172746974696f6ec294a163a3696e74aa636c757374"
    "6572696e67c394a176a474657874a7726567756c6172c2c24da4676f6e659301c00090"
)
# The table k.t, without and with an index.
FORMAT_2 = bytes.fromhex(
    "029181a16b9800929201c4016e93929192a001ae53696d706c655374726174656779c2c3c0c081a174960092"
    "9201c4016e939294a16ba3696e74a9706172746974696f6ec294a176a3696e74a7726567756c6172c2c28000"
    "80808090c080"
)
FORMAT_3 = bytes.fromhex(
    "039181a16b9800929201c4016e93929192a001ae53696d706c655374726174656779c2c3c0c081a174970092"
    "9201c4016e939294a16ba3696e74a9706172746974696f6ec294a176a3696e74a7726567756c6172c2c28000"
    "80808081a7745f765f6964789200929201c4016e94a176a676616c756573a08090c080"
)


def test_format_1_is_read() -> None:
    schema = decode(FORMAT_1)
    assert [keyspace.name for keyspace in schema.keyspaces()] == ["redis", "shop"]
    shop = schema.keyspace("shop")
    assert shop is not None
    assert (shop.replication, shop.first_copy, shop.durable_writes) == (simple(1), False, True)
    assert [table.name for table in shop.tables] == ["cart"]
    assert shop.tables[0].columns == (
        Column("k", "blob", "partition"),
        Column("c", "int", "clustering", descending=True),
        Column("v", "text"),
    )
    assert shop.tables[0].truncated_at == 77
    assert len(schema.dropped_tables()) == 2
    assert schema.merge(redis_schema(2, 5)) == schema
    redis = schema.keyspace("redis")
    assert redis is not None
    assert redis.replication == simple(2)


def test_a_schema_of_format_1_is_written_in_the_present_format() -> None:
    schema = decode(FORMAT_1)
    assert encode(schema)[:1] == b"\x04"
    assert decode(encode(schema)) == schema


def test_everything_that_alter_can_say_is_kept() -> None:
    stamp = Stamp(1, b"n")
    key = Column("k", "int", "partition")
    options: dict[str, OptionValue] = {
        "comment": "it's",
        "gc_grace_seconds": 5,
        "cdc": False,
        "caching": {"keys": "ALL"},
    }
    schema = (
        Schema()
        .create_keyspace("k", KeyspaceDefinition(by_datacenter({"dc1": 2, "dc2": 1})), stamp)
        .create_table("k", "t", TableDefinition((key,), options=options), stamp)
        .add_columns("k", "t", [Column("v", "int"), Column("w", "text")], stamp)
        .drop_columns("k", "t", ["v"], dropped_at=9)
        .rename_columns("k", "t", [("k", "key")], stamp)
        .set_options("k", "t", {"crc_check_chance": 0.5}, stamp)
    )
    again = decode(encode(schema))
    assert again == schema
    keyspace = again.keyspace("k")
    assert keyspace is not None
    table = keyspace.tables[0]
    assert table.columns == (Column("key", "int", "partition"), Column("w", "text"))
    assert table.dropped == {"v": DroppedColumn("int", 9)}
    assert table.options == {**options, "crc_check_chance": 0.5}
    assert keyspace.replication.copies_in("dc2") == 1


def test_the_bytes_of_a_schema_do_not_depend_on_the_format_that_it_was_read_from() -> None:
    stamp = Stamp(1, b"n")
    key = Column("k", "int", "partition")
    schema = (
        Schema()
        .create_keyspace("k", KeyspaceDefinition(simple(1)), stamp)
        .create_table("k", "t", TableDefinition((key, Column("v", "int"))), stamp)
    )
    assert encode(decode(FORMAT_2)) == encode(schema)
    indexed = schema.create_index("k", "t", "", IndexDefinition("v"), stamp)
    assert encode(decode(FORMAT_3)) == encode(indexed)
    assert decode(encode(indexed)) == indexed
    keyspace = indexed.keyspace("k")
    assert keyspace is not None
    assert [index.name for index in keyspace.tables[0].indexes] == ["t_v_idx"]


@pytest.mark.parametrize("data", [b"", b"\x00", b"\x05", b"\xff"])
def test_other_formats_are_refused(data: bytes) -> None:
    with pytest.raises(UnknownFormat, match="reads formats up to 4"):
        decode(data)


@pytest.mark.parametrize("data", [FORMAT_1[:-1], b"\x01", b"\x02\x91\x81\xa1\xff\x90"])
def test_broken_bytes_are_no_schema(data: bytes) -> None:
    with pytest.raises(CorruptData, match="schema cannot be read"):
        decode(data)
