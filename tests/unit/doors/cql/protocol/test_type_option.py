"""Types in metadata, as cassandra-driver reads them, in every version."""

import io

import pytest
from cassandra.protocol import ResultMessage

from anel.data.schema.keyspace import UserType
from anel.data.types.parse import parse_type
from anel.doors.cql.protocol.type_option import type_option

ADDRESS = UserType("ks", "address", (("street", "text"), ("number", "int")))
NAMES = [
    "ascii", "bigint", "blob", "boolean", "counter", "decimal", "double", "float", "int",
    "timestamp", "uuid", "text", "varint", "timeuuid", "inet", "date", "time", "smallint",
    "tinyint", "duration", "list<int>", "set<text>", "map<int, frozen<list<text>>>",
    "frozen<tuple<int, text>>", "vector<float, 3>", "map<text, frozen<address>>",
    "frozen<map<date, duration>>", "frozen<set<vector<float, 2>>>",
]  # fmt: skip


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("version", [3, 4, 5])
def test_a_driver_reads_the_type_that_was_meant(name: str, version: int) -> None:
    type_ = parse_type(name, {"address": ADDRESS}.get)
    written = type_option(type_, version)
    source = io.BytesIO(written)
    read = ResultMessage.read_type(source, {})
    assert source.tell() == len(written)
    expected = name.replace("<address>", "<frozen<address>>").replace(
        "frozen<address", "address"
    )
    assert _plain(read.cql_parameterized_type()) == _plain(expected), written


def _plain(name: str) -> str:
    for word in ("frozen", "org.apache.cassandra.db.marshal.", " ", "<", ">"):
        name = name.replace(word, "")
    return name.replace("varchar", "text").replace("VectorType", "vector")


def test_a_type_younger_than_the_version_goes_by_its_java_name() -> None:
    assert type_option(parse_type("date"), 4) == b"\0\x11"
    assert b"org.apache.cassandra.db.marshal.SimpleDateType" in type_option(
        parse_type("date"), 3
    )
    assert b"DurationType" in type_option(parse_type("duration"), 4)
    assert type_option(parse_type("duration"), 5) == b"\0\x15"
