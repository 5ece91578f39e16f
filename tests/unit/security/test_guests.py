"""Under test: anel.security.guests, against every built-in keyspace and every kind of resource."""

import pytest

from anel.config import check
from anel.config.checks import OPENABLE_DOORS
from anel.data.dynamodb_rows import KEYSPACE as DYNAMODB
from anel.data.schema.schema import AWS, KAFKA, OWNERS, REDIS, S3
from anel.errors import ConfigurationError
from anel.security.guests import Guest
from anel.security.permissions import OWN_KEYSPACES, Kind, Permission, table_path

OWN = {
    "resp": {REDIS},
    "cql": {"shop"},
    "kafka": {KAFKA, Kind.KAFKA_TOPIC, Kind.GROUP, Kind.TRANSACTIONAL_ID},
    "aws": {AWS, S3, DYNAMODB, Kind.QUEUE, Kind.SNS_TOPIC, Kind.S3_BUCKET, Kind.FUNCTION},
}


@pytest.mark.parametrize("door", OPENABLE_DOORS)
def test_a_guest_has_no_permission_beyond_its_protocol(door):
    paths = {it: table_path(it, "a") for it in (*OWNERS, *OWN_KEYSPACES, DYNAMODB, "shop")}
    paths |= {kind: kind.path("a") for kind in Kind}
    paths |= {it: it for it in ("roles", "roles/anonymous", "kafka-topic/table.shop.a")}
    guest = Guest(door, runs_code=True)
    reached = {name for name, path in paths.items() for it in Permission if guest.may(it, path)}
    assert reached == OWN[door]


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"passwords": "required", "insecure_open_ports": ["http"]}, "accepted: resp"),
        ({"passwords": "optional", "insecure_open_ports": ["resp"]}, "require passwords"),
        ({"passwords": "required", "insecure_open_scripts": True}, "names no port"),
    ],
)
def test_settings_that_would_not_mean_what_they_say_are_refused(settings, reason):
    with pytest.raises(ConfigurationError, match=reason):
        check(settings, {})
