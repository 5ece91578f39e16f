"""Guests: the clients of an open port who have not logged in, while other ports need a login.

A guest passes the same checks as a role. Its permissions cover the data of its own protocol, and
never roles.

Source: docs/design/security.md#open-ports.
"""

import re
from collections.abc import Callable, Iterable

from anel.registry import DOORS
from anel.security.permissions import DATA, OWN_KEYSPACES, Kind, Permission, covering
from anel.security.roles import Anyone

_OF_AWS = ("dynamodb", "anel_aws", "anel_s3")
_TABLE_TOPIC = re.compile(rf"{Kind.KAFKA_TOPIC}/table\.[^.]*+\.")


def _may_in_redis(permission: Permission, resource: str) -> bool:
    # ALTER would lift the size limits, which keep room for the other protocols.
    return permission is not Permission.ALTER and _keyspace_of(resource) == "redis"


def _may_in_cql(permission: Permission, resource: str) -> bool:
    if resource == DATA:
        return permission is Permission.CREATE
    keyspace = _keyspace_of(resource)
    if keyspace is None or keyspace in OWN_KEYSPACES:
        return False
    return keyspace not in ("redis", *_OF_AWS) and not keyspace.startswith("anel_")


def _may_in_aws(_: Permission, resource: str) -> bool:
    return _keyspace_of(resource) in _OF_AWS


def _may_in_kafka(_: Permission, resource: str) -> bool:
    return _keyspace_of(resource) == "anel_kafka" and not _TABLE_TOPIC.match(resource)


_RULES: dict[str, Callable[[Permission, str], bool]] = {
    "resp": _may_in_redis,
    "cql": _may_in_cql,
    "aws": _may_in_aws,
    "kafka": _may_in_kafka,
}


class Guest(Anyone):
    """The principal of one open port. A role may have the same name, so never look that up.

    Attributes:
        runs_code: It may run Lua scripts and invoke Lambda functions.
    """

    __slots__ = ("_rule", "door", "runs_code")

    def __init__(self, door: str, *, runs_code: bool = False) -> None:
        super().__init__()
        self.door = door
        self.runs_code = runs_code
        self._rule = _RULES[door]

    def may(self, permission: Permission, resource: str) -> bool:
        if permission is Permission.EXECUTE and not self.runs_code:
            return False
        # On a bucket, AUTHORIZE makes objects public. On anything else it changes roles.
        if permission is Permission.AUTHORIZE and not resource.startswith(Kind.S3_BUCKET):
            return False
        return self._rule(permission, resource)


def open_port_warnings(guests: Iterable[Guest]) -> list[str]:
    """Say what is open, for the log and the status."""
    labels, warnings = [], []
    for guest in guests:
        labels.append(DOORS[guest.door].label)
        if guest.runs_code and guest.door in ("resp", "aws"):
            warnings.append(
                f"whoever reaches the {labels[-1]} port can run code, and so may gain FULL ACCESS "
                "to all data and roles (`insecure_open_scripts`)"
            )
    if labels:
        warnings.insert(
            0,
            f"NO LOGIN is required for {' and '.join(labels)}: whoever reaches such a port can "
            "read and delete that protocol's data (`insecure_open_ports`)",
        )
    return warnings


def _keyspace_of(resource: str) -> str | None:
    """Return the keyspace that stores a resource, or None if it is in no single keyspace."""
    paths = (each.split("/") for each in covering(resource) if each.startswith(f"{DATA}/"))
    return next((path[1] for path in paths), None)
