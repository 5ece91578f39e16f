"""A ring warns exactly when some row has two copies on one machine, or a node could found another."""

from types import SimpleNamespace

import pytest

from anel.data.replication import by_datacenter, simple
from anel.data.schema.keyspace import Keyspace
from anel.ring.allocation import initial_tokens
from anel.ring.ring_view import Location, Member, RingView
from anel.ring.token_map import TokenMap
from anel.runtime.admin.machines import founder_warnings, shared_machine_warnings

BY_RACK = by_datacenter({"dc": 3})
THREE = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]


def warnings(hosts, racks, replication, runs_on=""):
    members = tuple(
        Member(bytes([at]) * 16, (host, 7000 + at), Location("dc", rack), tuple(tokens))
        for at, (host, rack, tokens) in enumerate(
            zip(hosts, racks, initial_tokens(len(hosts), 16), strict=True)
        )
    )
    view = RingView(b"r" * 16, 1, members)
    endpoints = {
        member.node: SimpleNamespace(address=member.address, states={"runs_on": name})
        for member, name in zip(members, runs_on, strict=False)
    }
    return shared_machine_warnings(
        SimpleNamespace(
            ring=SimpleNamespace(is_formed=True, view=view, token_map=TokenMap(view)),
            membership=SimpleNamespace(endpoint=endpoints.get),
            settings=SimpleNamespace(runs_on=runs_on[:1]),
            schema=SimpleNamespace(keyspaces=lambda: [Keyspace("shop", replication)]),
        )
    )


@pytest.mark.parametrize(
    ("hosts", "racks", "replication"),
    [
        (THREE, "aaa", simple(3)),
        (THREE * 2, "abcabc", BY_RACK),
        (THREE * 2, "aaaaaa", simple(1)),
        (["127.0.0.1"] * 3, "aaa", simple(3)),
    ],
)
def test_there_is_no_warning(hosts, racks, replication) -> None:
    assert warnings(hosts, racks, replication) == []


@pytest.mark.parametrize(
    ("hosts", "racks", "replication", "remedy"),
    [
        (THREE * 2, "abcabc", simple(3), "--token-layout chain"),
        (THREE * 2, "abcdef", BY_RACK, "--token-layout chain"),
        (THREE[:2] * 2, "abab", BY_RACK, "add machines until there are 3"),
        (THREE[:1] * 3, "aaa", simple(3), "add machines until there are 3"),
    ],
)
def test_the_warning_names_the_keyspace_and_the_remedy(
    hosts, racks, replication, remedy
) -> None:
    (text,) = warnings(hosts, racks, replication)
    assert text.startswith("some rows of shop have two copies on one machine, such as 10.0.0.")
    assert remedy in text


def test_pods_with_addresses_of_their_own_are_judged_by_where_they_run() -> None:
    assert warnings(THREE, "aaa", simple(3), runs_on="xyz") == []
    (text,) = warnings(THREE, "aaa", simple(3), runs_on="xyy")
    assert "such as y: let the scheduler" in text


@pytest.mark.parametrize(
    ("hosts", "given", "count"),
    [
        (THREE, {}, 1),
        (THREE, {"seeds": [("10.0.0.2", 7000)]}, 0),
        (THREE, {"initial_ring": object()}, 0),
        (THREE[:1] * 2, {}, 0),
        (["127.0.0.1", "127.0.0.2"], {}, 0),
    ],
)
def test_a_founder_without_seeds_warns_once_other_machines_have_joined(hosts, given, count):
    members = [SimpleNamespace(node=b"", machine="", address=(host, 7000)) for host in hosts]
    node = SimpleNamespace(
        ring=SimpleNamespace(is_formed=True, view=SimpleNamespace(members=members)),
        membership=SimpleNamespace(endpoint={}.get),
        settings=SimpleNamespace(
            **{"node": bytes(16), "seeds": (), "initial_ring": None} | given
        ),
    )
    assert len(founder_warnings(node)) == count
