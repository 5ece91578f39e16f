"""Under test: how many processes a machine runs, and what each of them is told."""

import os
import resource
import shutil
from pathlib import Path

import pytest

from anel.cli.machine import plan
from anel.config import check
from anel.errors import ConfigurationError
from anel.runtime.identity import begin_generation, note_left
from anel.runtime.process_settings import process_folder, settings_of_process
from anel.system.resources import cores

GIB = 1 << 30


@pytest.fixture(autouse=True)
def _eight_cores(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(plan, "cores", lambda: 8)
    monkeypatch.setattr(plan, "memory_bytes", lambda: 16 * GIB)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (1024, 4096))


def count(processes, **settings):
    return plan.count_processes(check({"processes": processes, **settings}, {}))


def test_auto_takes_the_cores_that_memory_allows(monkeypatch):
    assert count("auto") == 8
    monkeypatch.setattr(plan, "memory_bytes", lambda: 2 * GIB)
    assert count("auto") == 4
    monkeypatch.setattr(plan, "memory_bytes", lambda: GIB // 4)
    assert count("auto") == 1


def test_no_member_in_the_folder_is_left_behind():
    folder = process_folder(Path("anel-node"), 9)
    begin_generation(folder, "anel", None)
    assert count("auto") == 10
    for too_few in (1, 9):
        with pytest.raises(ConfigurationError, match="set processes = 10"):
            count(too_few)
    note_left(folder)
    assert count(1) == 1


def test_a_process_that_the_ring_refused_can_be_undone():
    folder = process_folder(Path("anel-node"), 1)
    begin_generation(folder, "anel", None)
    with pytest.raises(ConfigurationError, match=f"refused or removed it, delete {folder} "):
        count(1)
    shutil.rmtree(folder)
    assert count(1) == 1


@pytest.mark.parametrize(
    ("processes", "settings", "said"),
    [
        (0, {}, "processes is 0; accepted: 1 to 32, or auto"),
        (33, {}, "processes is 33; accepted: 1 to 32, or auto"),
        ("all", {}, "processes: 'all'; accepted: a number, auto"),
        (1.5, {}, "processes: expected"),
        (8, {"limits": {"cache_bytes": 3 * GIB}}, "27.0 GiB of memory.*run at most 4"),
        (
            3,
            {"listen": {"kafka": "127.0.0.1:9044"}},
            "listen.kafka and listen.cql both need port 9044",
        ),
        (2, {"listen": {"resp": "127.0.0.1:7001"}}, "both need port 7001"),
        (2, {"listen": {"cql": "127.0.0.1:0"}}, "need a fixed port"),
        (3, {"listen": {"cql": "127.0.0.1:65534"}}, "choose a port below 65534"),
        (2, {"advertise": {"cql": "127.0.0.1:65535"}}, "advertise.cql"),
    ],
)
def test_what_cannot_run_is_refused(processes, settings, said):
    with pytest.raises(ConfigurationError, match=said):
        count(processes, **settings)


def test_too_few_open_files_are_refused(monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (256, 256))
    assert count("auto") == 2
    with pytest.raises(ConfigurationError, match="open file limit of 384, and it is 256"):
        count(3)


def test_a_process_shares_some_ports_and_has_its_own_identity():
    settings = {"processes": 3, "number": 4, "node_id": "ab" * 16, "tokens": [2**50 - 1]}
    addresses = {
        "listen": {"aws": "127.0.0.1:4566"},
        "advertise": {
            "kafka": "localhost:19092",
            "cql": "localhost:0",
            "resp": "localhost:16379",
        },
    }
    machine = check(settings | addresses, {})
    assert settings_of_process(machine, 0) == machine
    own = settings_of_process(machine, 2)
    assert {door: text.removeprefix("127.0.0.1:") for door, text in own.listen.items()} == {
        "resp": "6379",
        "aws": "4566",
        "http": "8502",
        "cql": "9044",
        "kafka": "off",
        "internode": "7002",
    }
    assert own.advertise == {
        "kafka": "localhost:19094",
        "cql": "localhost:0",
        "resp": "localhost:16379",
    }
    assert (own.data, own.seeds) == ("anel-node/process-2", ["127.0.0.1:7000"])
    assert (own.number, own.node_id, own.tokens) == (-1, "", [])


@pytest.mark.parametrize(("place", "places"), [("db1", ["db1", "db1/1"]), ("", ["", ""])])
def test_each_process_has_a_place_of_its_own(place, places):
    machine = check({"processes": 2, "place": place}, {})
    assert [settings_of_process(machine, process).place for process in range(2)] == places
    with pytest.raises(ConfigurationError, match="place is 'db1/1'"):
        check({"place": "db1/1"}, {})


@pytest.mark.parametrize(("replaces", "inherited"), [("db1", "db1"), ("ab" * 16, "")])
def test_all_processes_replace_a_machine_but_only_the_first_a_node(replaces, inherited):
    machine = check({"processes": 2, "seeds": ["localhost:7100"], "replaces": replaces}, {})
    assert settings_of_process(machine, 1).replaces == inherited


@pytest.mark.parametrize(
    ("groups", "files", "expected"),
    [
        ("0::/pod\n", {"cpu.max": "max 100000", "pod/cpu.max": "250000 100000"}, 3),
        ("0::/\n", {"cpu.max": "max 100000"}, 16),
        (
            "4:cpu,cpuacct:/\n",
            {"cpu/cpu.cfs_quota_us": "200", "cpu/cpu.cfs_period_us": "100"},
            2,
        ),
        (
            "4:cpu,cpuacct:/\n",
            {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100"},
            16,
        ),
    ],
)
def test_cores_are_what_the_cgroup_allows(tmp_path, monkeypatch, groups, files, expected):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(16))
    texts = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in (texts | {"proc/self/cgroup": groups}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert cores(tmp_path) == expected
