"""Schemas and roles of a given size, for the tests of restores."""

from anel.data.replication import simple
from anel.data.schema.pieces import encoded_bytes
from anel.data.schema.schema import Schema, Stamp, UserType, encode
from anel.data.schema.schema_state import Column, KeyspaceDefinition, TableDefinition
from anel.limits import LOG_ENTRY_BYTES_MAX
from anel.security.role import Role

STAMP = Stamp(5, bytes(16))
COLUMNS = (Column("k", "text", "partition"), Column("v", "frozen<a_outer>"))
FULL_ENTRY_BYTES = (
    LOG_ENTRY_BYTES_MAX - 200
)  # With this much text, a definition only just fits.


def schema_of(tables, size_bytes, copies=1):
    """Return tables shop.t0 and so on. The first fills a log entry, and all fill `size_bytes`."""

    def with_comments(length):
        schema = Schema()
        for keyspace in ("shop", "unused"):
            schema = schema.create_keyspace(keyspace, KeyspaceDefinition(simple(copies)), STAMP)
            for name, field in (("z_inner", "int"), ("a_outer", "frozen<z_inner>")):
                schema = schema.create_type(UserType(keyspace, name, (("f", field),)), STAMP)
        for number in range(tables):
            options = {"comment": "x" * (length if number else FULL_ENTRY_BYTES)}
            definition = TableDefinition(COLUMNS, options=options)
            schema = schema.create_table("shop", f"t{number}", definition, STAMP)
        return schema

    return with_comments(
        1_000 + (size_bytes - len(encode(with_comments(1_000)))) // (tables - 1)
    )


def roles_of(size_bytes):
    """Return roles in chains of ten, in which each is a member of the next."""

    def role(number):
        permissions = {f"data/shop/t{it}": ("MODIFY", "SELECT") for it in range(12)}
        groups = (f"role{number + 1:05}",) * (number % 10 != 9)
        return Role(f"role{number:05}", member_of=groups, permissions=permissions)

    return [role(number) for number in range(size_bytes // encoded_bytes(role(0)) // 10 * 10)]


def definitions(schema):
    """Return what clients can see of those keyspaces."""
    return [
        (
            keyspace.types,
            [(it.name, it.columns, it.options["comment"], it.claim) for it in keyspace.tables],
        )
        for keyspace in map(schema.keyspace, ("shop", "unused"))
    ]
