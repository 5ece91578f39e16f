"""Scripts are restored only together with Redis's keys."""

from types import SimpleNamespace

import pytest

from anel.backup.restoring.roles_and_scripts import RolesAndScripts


@pytest.mark.parametrize(("keyspace", "expected"), [("redis", [b"return 1"]), ("shop", [])])
def test_scripts_come_only_with_the_keyspace_of_redis(keyspace, expected):
    backup, loaded = SimpleNamespace(scripts=lambda: [b"return 1"], roles=bytes), []
    extras = RolesAndScripts(backup, [SimpleNamespace(keyspace=keyspace)])
    extras.restore(SimpleNamespace(put_script=loaded.append), with_roles=True)
    assert loaded == expected
    assert extras.facts() == {"scripts": len(expected), "roles": {"held": 0}}
