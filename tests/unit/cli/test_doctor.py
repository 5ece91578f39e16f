"""What the doctor finds, on this machine and at small stand-ins for other nodes."""

import socket
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from click.testing import CliRunner
from msgspec.structs import replace

from anel.cli.commands import cli
from anel.cli.doctor.command import examine
from anel.cli.doctor.finding import Finding
from anel.cli.doctor.network import look_at_network
from anel.config import NodeConfig
from anel.internode.handshake import Hello, encode_hello
from anel.system.resources import memory_bytes

ALL_FREE = (
    '[listen]\nresp = "127.0.0.1:0"\nhttp = "off"\ncql = "off"\ninternode = "127.0.0.1:0"\n'
)


def found(folder: Path, settings: str, listen: str = ALL_FREE) -> list[Finding]:
    path = folder / "anel.toml"
    path.write_text(f"{settings}\n{listen}")
    return [finding for finding in examine(path, {}) if finding.level != "ok"]


@contextmanager
def peer(*, ahead_ms: int = 0, lead_ms: int = 0, cluster_name: str = "anel") -> Iterator[str]:
    """Answer one question as a node would whose clock is wrong."""
    with socket.create_server(("127.0.0.1", 0)) as server:

        def answer() -> None:
            link, _ = server.accept()
            with link:
                link.recv(1000)
                clock_us = time.time_ns() // 1000 + ahead_ms * 1000
                own = Hello(cluster_name, b"", bytes(16), 1, b"", "host", 7000, clock_us, "9.9")
                if lead_ms:
                    own = replace(own, wall_us=clock_us, clock_us=clock_us + lead_ms * 1000)
                link.sendall(encode_hello(own))

        thread = threading.Thread(target=answer, daemon=True)
        thread.start()
        yield f"127.0.0.1:{server.getsockname()[1]}"
        thread.join(5)


def test_a_wrong_setting_is_the_only_finding(tmp_path: Path) -> None:
    (finding,) = found(tmp_path, "durability = 5")
    assert finding[:2] == ("problem", "config")


def test_files_of_a_certificate_that_do_not_fit_are_found_before_the_start(
    tmp_path: Path,
) -> None:
    tls = f'[tls]\ncertificate = "{__file__}"\nkey = "{__file__}"\nca = "{__file__}"'
    (finding,) = found(tmp_path, "", f"{ALL_FREE}{tls}")
    assert finding[:2] == ("problem", "config")
    assert "tls.certificate" in finding.text


def test_a_port_that_another_program_has_is_named_with_who_has_it(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        listen = ALL_FREE.replace("127.0.0.1:0", f"127.0.0.1:{port}", 1)
        (finding,) = [one for one in found(tmp_path, "", listen) if one.part == "network"]
    assert finding.level == "problem"
    assert f"listen.resp: cannot listen on 127.0.0.1:{port}" in finding.text
    assert "it is process" in finding.text


@pytest.mark.parametrize(
    ("ahead_ms", "cluster", "level", "words"),
    [
        (0, "anel", "ok", "release 9.9"),
        (90_000, "anel", "problem", "ahead of this machine's"),
        (-90_000, "anel", "problem", "behind this machine's"),
        (0, "other", "problem", "belongs to cluster 'other'"),
    ],
)
def test_a_seed_is_asked_for_its_cluster_and_its_clock(
    tmp_path: Path, ahead_ms: int, cluster: str, level: str, words: str
) -> None:
    path = tmp_path / "anel.toml"
    with peer(ahead_ms=ahead_ms, cluster_name=cluster) as address:
        path.write_text(f'seeds = ["{address}"]\n{ALL_FREE}')
        finding = list(examine(path, {}))[-1]
    assert finding.level == level
    assert words in finding.text


@pytest.mark.parametrize(("before_s", "after_s"), [(60, 0), (0, 60)])
def test_a_late_answer_is_not_taken_for_a_wrong_clock(tmp_path, monkeypatch, before_s, after_s):
    offsets_s = iter((-before_s, after_s))  # When it asks, and when it has the answer.
    clock = SimpleNamespace(time_ns=lambda: time.time_ns() + next(offsets_s) * 10**9)
    monkeypatch.setattr("anel.cli.doctor.network.time", clock)
    with peer() as address:
        findings = found(tmp_path, f'seeds = ["{address}"]')
    assert not [finding for finding in findings if address in finding.text]


@pytest.mark.only_if(
    sys.platform == "linux", reason="only Linux tells whether its clock is set"
)
def test_a_clock_that_cannot_be_read_is_not_called_ok(tmp_path, monkeypatch):
    library = SimpleNamespace(adjtimex=lambda _: -1)
    monkeypatch.setattr("ctypes.CDLL", lambda *_, **__: library)
    (finding,) = (each for each in found(tmp_path, "") if "synchronised" in each.text)
    assert (finding.level, "cannot tell" in finding.text) == ("warning", True)


def test_timestamps_ahead_of_a_right_clock_are_explained_and_no_problem(tmp_path):
    with peer(lead_ms=86_400_000) as address:
        finding = found(tmp_path, f'seeds = ["{address}"]')[-1]
    assert finding[:2] == ("warning", "clock")
    assert "timestamps are 24 hours ahead because a clock was wrong" in finding.text


@pytest.mark.parametrize("door", ["kafka", "cql"])
def test_an_advertised_host_with_which_the_node_would_not_start_is_a_problem(tmp_path, door):
    listen = ALL_FREE.replace('cql = "off"', f'{door} = "127.0.0.1:0"')
    settings = listen + f'[advertise]\n{door} = "a?{"x" * 64}:1"'
    findings = look_at_network(msgspec.toml.decode(settings, type=NodeConfig))
    (problem,) = [each for each in findings if each.level == "problem"]
    assert problem.text.startswith(f"advertise.{door}: ")


def test_a_silent_seed_is_a_warning_for_one_living_seed_is_enough(tmp_path: Path) -> None:
    with socket.socket() as taken:  # Bound and not listening: it refuses.
        taken.bind(("127.0.0.1", 0))
        finding = found(tmp_path, f'seeds = ["127.0.0.1:{taken.getsockname()[1]}"]')[-1]
    assert finding[:2] == ("warning", "network")
    assert "does not answer" in finding.text


@pytest.mark.only_if(Path("/proc/self").exists(), reason="no /proc")
def test_a_folder_that_cannot_be_written_is_a_problem(tmp_path: Path) -> None:
    findings = found(tmp_path, 'data = "/proc/anel"')
    assert ("problem", "disk") in [finding[:2] for finding in findings]


@pytest.mark.parametrize(
    ("groups", "file"),
    [
        ("0::/system.slice/anel.service\n", "sys/fs/cgroup/system.slice/memory.max"),
        ("0::/\n", "sys/fs/cgroup/memory.max"),
        ("5:cpu,memory:/pod\n", "sys/fs/cgroup/memory/pod/memory.limit_in_bytes"),
    ],
)
def test_memory_is_what_the_cgroup_allows(tmp_path: Path, groups: str, file: str) -> None:
    limit = tmp_path / file
    limit.parent.mkdir(parents=True)
    (tmp_path / "proc/self").mkdir(parents=True)
    (tmp_path / "proc/self/cgroup").write_text(groups)
    limit.write_text("max\n")
    whole = memory_bytes(tmp_path)
    limit.write_text("300000\n")
    assert memory_bytes(tmp_path) == 300_000 < whole


def test_the_command_ends_with_1_on_a_problem(tmp_path: Path) -> None:
    command = ["doctor", "--config", f"{tmp_path}/none.toml"]
    result = CliRunner().invoke(cli, command, standalone_mode=False)
    assert result.return_value == 1
    assert "problem" in result.output
