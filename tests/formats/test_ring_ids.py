"""The ids that founders derive from an `initial_ring`, as release 0.13 derived them.

A founder that has lost its disk derives the id again, and with another one it could not rejoin.
"""

import pytest

from anel.config.settings import InitialMember, NodeConfig
from anel.data.token import leaf_end
from anel.runtime.born import initial_ring


@pytest.mark.parametrize(
    ("sites", "settings", "ring_id"),
    [
        (1, {}, "c244623340b0e51aee772d51db34dd3f"),
        (3, {}, "d9d7561fc2e3793e4042a34d180cd526"),
        (1, {"agreement": "rounds"}, "59b0b3b541061831b45bc8db1c1f3c6c"),
        (3, {"agreement": "groups"}, "529234c614d13aa5fe8a5ac5a18de9cc"),
        (1, {"group_layout": "per-set"}, "024f0c29ce7de9c170a8e27900073034"),
        (1, {"replication": 2}, "b373cfe9df0a932a19f8e07872b695ee"),
        (1, {"redis_groups": "one"}, "639d1a916e5605c620c91a4e0904bb86"),
        (1, {"redis_database_0": "single"}, "37d6b1d4e7d37b95fbbc3113261f5fff"),
    ],
)
def test_unchanged_settings_give_the_same_ring_id(sites, settings, ring_id):
    members = [
        InitialMember(
            f"{number + 1:02}" * 16,
            f"127.0.0.1:{7000 + number}",
            [leaf_end(number * 1000)],
            f"datacenter{number % sites + 1}",
        )
        for number in range(3)
    ]
    assert initial_ring(NodeConfig(initial_ring=members, **settings)).ring_id.hex() == ring_id
