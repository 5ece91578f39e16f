"""Keys of database 0 are refused by a ring that lays that database out differently."""

from types import SimpleNamespace

import pytest

from anel.backup.restoring.redis_keys import refuse_database_0
from anel.data.mutation import TABLE_SIZE
from anel.data.schema.built_in import redis_schema
from anel.data.schema.schema import REDIS, REDIS_TABLE
from anel.doors.resp.databases import DATABASES
from anel.doors.resp.layout import string_row
from anel.errors import CommandFailed


def check(database):
    key = b"".join(DATABASES[database].place(bytes(TABLE_SIZE), b"key"))[TABLE_SIZE:]
    backup = SimpleNamespace(records=lambda _: [(key, string_row(b"v", 1))])
    table = redis_schema(1).table(REDIS, REDIS_TABLE)
    refuse_database_0(backup, table, SimpleNamespace(now_ms=int), is_single=True)


def test_only_database_0_is_refused():
    check(1)
    with pytest.raises(CommandFailed, match="is spread in the backup and single in this ring"):
        check(0)
