"""A restore brings back schemas and roles that need many log entries, also after a kill."""

import json
from contextlib import closing

import msgspec
import pytest

from anel.cli.backup.restore import RestoreOptions, restore
from anel.cli.backup.restore_link import RestoreLink
from anel.cli.options import ring_at
from anel.errors import AnelError
from anel.limits import LOG_SLOTS, MIB, ROLES_BYTES_MAX, TABLES_MAX
from anel.security.role import Role
from tests.acceptance.ring import Ring
from tests.kit.large_schemas import definitions, roles_of, schema_of
from tests.unit.backup.test_restore_service import record

KEY, ROW = record(b"key", b"", 1)


class KilledError(Exception):
    """Ends the command, as if it had been killed together with the node."""


def contact_of(ring):
    return ring_at(str(ring.data), None)[0]


def link_to(ring):
    return closing(RestoreLink(contact_of(ring).own_addresses()))


def restore_into(ring, backup, **changed):
    options = RestoreOptions(backup, (), False, False, False, None, roles=True)
    return restore(contact_of(ring), options._replace(**changed), as_json=True)


def interrupt(ring, backup, order, **changed):
    """Kill the node and the command after the second of some changes of the schema."""
    send, changes = RestoreLink.send, []

    def send_or_die(link, body):
        fields = json.loads(body)
        if fields["do"] == order and fields.get("claim"):
            if len(changes) == 2:
                ring.anel("kill", 0)
                raise KilledError
            changes.append(fields)
        return send(link, body)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RestoreLink, "send", send_or_die)
        with pytest.raises(KilledError):
            restore_into(ring, backup, **changed)
    ring.anel("start", 0)


# The log's snapshot is one row of at most 16 MiB, which holds the schema and the roles.
@pytest.mark.parametrize(
    ("tables", "schema_bytes", "roles_bytes"),
    [(40, 3 * MIB, 3 * MIB // 2), (TABLES_MAX, 11 * MIB, ROLES_BYTES_MAX)],
    ids=["several entries", "at the limits"],
)
def test_large_schemas_and_roles_are_restored(tmp_path, tables, schema_bytes, roles_bytes):
    schema, roles = schema_of(tables, schema_bytes), roles_of(roles_bytes)
    backup, names = (
        tmp_path / "backup",
        [f"shop.t{it}" for it in range(0, tables, tables // 10)],
    )

    def check(ring):
        with link_to(ring) as link, ring.clients() as clients:
            assert definitions(link.schema()) == definitions(schema)
            assert list(link.get((name, KEY) for name in names)) == [ROW] * len(names)
            assert link.put_roles(msgspec.msgpack.encode(roles))["same"] == len(roles)
            assert clients.redis().dbsize() == 1
        assert ring.status(0)["restores"] == []

    with Ring(tmp_path / "data", 1, has_roles=False) as ring:
        with link_to(ring) as link, ring.clients() as clients:
            link.begin(schema)
            link.put_roles(msgspec.msgpack.encode(roles))
            for name in names:
                link.put(name, [(KEY, ROW)])
            clients.redis().set("key", "value")
        ring.anel("backup", "--to", backup)
        assert restore_into(ring, backup, replace=True, check=True) == 0
        interrupt(ring, backup, "claims", replace=True)
        with ring.clients() as clients:
            assert clients.redis().dbsize() == 1  # Built-in data is deleted last.
        assert restore_into(ring, backup, replace=True) == 0
        check(ring)
    with Ring(tmp_path / "new", 1, has_roles=False) as ring:
        interrupt(ring, backup, "begin")
        assert restore_into(ring, backup) == 0
        check(ring)


def test_a_ring_that_has_outgrown_its_log_moves_into_a_new_one(tmp_path):
    backup, roles = tmp_path / "backup", roles_of(MIB)

    def fill(link):
        link.put_roles(msgspec.msgpack.encode(roles))
        for number in range(LOG_SLOTS):
            link.put_roles(msgspec.msgpack.encode([Role(f"late{number}")]))

    with Ring(tmp_path / "data", 1, has_roles=False) as ring:
        with link_to(ring) as link, ring.clients() as clients:
            link.begin(schema_of(40, 31 * MIB // 2))
            link.put("shop.t1", [(KEY, ROW)])
            with pytest.raises(AnelError, match="restore a backup into a new ring"):
                fill(link)
            clients.redis().set("key", "value")
        assert "outgrown the ring's log" in ring.status(0)["problems"][0]
        listed = ring.anel("role", "list")
        assert listed.count("role0") > 1_000
        ring.anel("backup", "--to", backup)
    with Ring(tmp_path / "new", 1, has_roles=False) as ring:
        ring.anel("restore", backup, "--keyspace", "shop")  # It is beyond the limit of growth.
        assert "cannot grow beyond 15.0 MiB" in ring.status(0)["warnings"][0]
        with link_to(ring) as link, ring.clients() as clients:
            assert list(link.get([("shop.t1", KEY)])) == [ROW]
            clients.cql.execute("DROP KEYSPACE shop")
            ring.anel("restore", backup, "--keyspace", "redis", "--roles")
            assert clients.redis().dbsize() == 1
        assert ring.anel("role", "list") == listed
        assert ring.status(0)["problems"] == ring.status(0)["outlook"] == []
