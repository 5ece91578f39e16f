"""Under test: anel.supervisors.node_process: what a node is started with, and when it cannot be."""

import errno
import os
import tomllib
from collections import defaultdict

import pytest

from anel.cli.failures import CommandFailed
from anel.config import setting_paths, variable_of
from anel.supervisors.data_folder import node_text
from anel.supervisors.node_process import MALLOC, NodeProcess, variables_for_nodes


def test_what_would_give_all_nodes_one_address_is_left_out() -> None:
    given = {"PATH": "/bin", "ANEL_LISTEN_RESP": "127.0.0.1:1", "ANEL_LIMITS_X": "1"}
    given |= {"ANEL_ROUTING": "chord", "ANEL_TLS_KEY": "certs/n.key"}
    handed = variables_for_nodes(given)
    assert handed["PATH"] == "/bin"
    assert handed["ANEL_LIMITS_X"] == "1"
    assert handed["ANEL_ROUTING"] == "chord"
    assert handed["ANEL_TLS_KEY"] == os.path.abspath("certs/n.key")  # Theirs is another folder.
    assert "ANEL_LISTEN_RESP" not in handed


def test_every_setting_that_anel_up_does_not_choose_reaches_the_nodes() -> None:
    node = defaultdict(int, datacenter="a", rack="b", capacity=1)
    ring = defaultdict(int, nodes=[], faults=True, redis_groups="one")
    chosen = {*tomllib.loads(node_text(ring, node)), "advertise", "processes"}
    chosen |= {"place", "log_to"}  # Its nodes have no place, and log to their folders.
    chosen -= {"routing", "aws"}  # For these it only gives other defaults.
    for path in setting_paths():
        is_handed = variable_of(path) in variables_for_nodes({variable_of(path): "1"})
        assert is_handed is (path.partition(".")[0] not in chosen), path


def test_the_variable_of_a_removed_setting_does_not_reach_the_nodes() -> None:
    assert variables_for_nodes({"ANEL_RESP_ATOMIC_PIPELINES": "true"}) == MALLOC


def test_memory_is_given_back_unless_the_user_chose_otherwise() -> None:
    assert variables_for_nodes({}) == MALLOC
    assert variables_for_nodes({"MALLOC_ARENA_MAX": "4"})["MALLOC_ARENA_MAX"] == "4"


def test_where_the_machine_starts_no_process_it_says_so(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def refuse(*_: object, **__: object) -> int:
        raise OSError(errno.EAGAIN, "too many")

    monkeypatch.setattr(os, "posix_spawn", refuse)
    node = NodeProcess("/nowhere")
    with pytest.raises(CommandFailed, match="cannot start a process"):
        node.load()
    assert node.pid is None
