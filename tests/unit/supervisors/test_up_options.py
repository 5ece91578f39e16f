"""Under test: anel.supervisors.up_options reads what is well-formed and leaves the rest to click."""

import pytest

from anel.supervisors.up_options import UpOptions, read


def as_dict(options: UpOptions) -> dict[str, object]:
    return {name: getattr(options, name) for name in options.__slots__}


def test_nothing_said_means_the_defaults() -> None:
    options = read([])
    assert options is not None
    assert as_dict(options) == as_dict(UpOptions())


def test_every_option_is_read_in_both_forms() -> None:
    numbers = ["--nodes", "5", "--replication=2", "--port-offset", "0"]
    numbers += ["--datacenters", "2", "--racks=3", "--bits", "5"]
    texts = ["--data=here", "--durability", "none", "--node-ids=1,4,9,11,14", "--capacity=1,2"]
    texts += ["--redis-groups", "one", "--console-writes"]
    texts += ["--routing", "chord", "--group-layout", "per-primary"]
    texts += [
        "--redis-database-0=single",
        "--functions",
        "functions.toml",
        "--config",
        "mine.toml",
    ]
    options = read(
        [*numbers, *texts, "--own-addresses", "--faults", "--in-process", "--detach", "--json"]
    )
    assert options is not None
    assert as_dict(options) == {
        "nodes": 5,
        "check": False,
        "protocols": None,
        "config": "mine.toml",
        "settings": {},
        "bits": 5,
        "node_ids": "1,4,9,11,14",
        "capacity": "1,2",
        "data": "here",
        "durability": "none",
        "routing": "chord",
        "group_layout": "per-primary",
        "redis_database_0": "single",
        "redis_groups": "one",
        "console_writes": True,
        "datacenters": 2,
        "racks": 3,
        "replication": 2,
        "port_offset": 0,
        "own_addresses": True,
        "functions": "functions.toml",
        "faults": True,
        "in_process": True,
        "detach": True,
        "json": True,
    }


@pytest.mark.parametrize(
    "arguments",
    [
        ["--help"],
        ["--nodes"],
        ["--nodes", "0"],
        ["--nodes", "101"],
        ["--nodes", "-1"],
        ["--nodes", "three"],
        ["--bits", "2"],
        ["--bits", "15"],
        ["--nodes", "\N{ARABIC-INDIC DIGIT THREE}"],
        ["--durability", "fast"],
        ["--routing", "fast"],
        ["--agreement", "groups"],
        ["--data", ""],
        ["--detach=yes"],
        ["3"],
    ],
)
def test_what_is_not_understood_is_left_to_click(arguments: list[str]) -> None:
    assert read(arguments) is None
