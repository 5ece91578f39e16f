"""`anel logs` merges the nodes' logs by time, keeps tracebacks together, and follows them."""

import pytest
from click.testing import CliRunner

from anel.cli.commands import cli
from anel.cli.local import logs
from anel.errors import CommandFailed
from anel.supervisors.data_folder import DataFolder


def event(second, text):
    return f"2027-01-01T10:00:{second:02}.000Z {text}\n"


@pytest.fixture
def folder(tmp_path):
    folder = DataFolder(str(tmp_path))
    folder.write({"format": 1, "nodes": [{"node": 0}, {"node": 1}, {"node": 2}]})
    write(folder, 0, event(1, "first") + event(3, "failed") + "Traceback\n  \x1b[2J\n")
    write(folder, 1, event(2, "second") + '{"time": "2027-01-01T10:00:04.000Z", "a": 1}\n')
    return folder


def write(folder, node, text):
    folder.node_folder(node).mkdir(exist_ok=True)
    with folder.node_log(node).open("a", newline="") as file:
        file.write(text)


def shown(folder, *words):
    result = CliRunner().invoke(cli, ["logs", *words, "--data", str(folder.path)])
    if result.exception:
        raise result.exception
    return [f"{line[5]} {line.split()[-1]}" for line in result.output.splitlines()]


@pytest.mark.parametrize("first_bytes", [7, 1 << 16])
def test_events_are_merged_by_time_and_counted_from_the_end(folder, monkeypatch, first_bytes):
    monkeypatch.setattr(logs, "_FIRST_BYTES", first_bytes)
    every = ["0 first", "1 second", "0 failed", "0 Traceback", r"0 \x1b[2J", "1 1}"]
    assert shown(folder) == every
    assert shown(folder, "-n", "2") == every[2:]
    assert shown(folder, "-n", "0") == []
    assert shown(folder, "node1") == ["1 second", "1 1}"]


def test_following_meets_whole_lines_new_nodes_and_emptied_files(folder):
    merged = logs.Logs(folder, ())
    write(folder, 0, event(5, "half").rstrip("\n"))
    assert list(merged.last(0)) == []
    write(folder, 0, " and whole\n")
    folder.write({"format": 1, "nodes": [{"node": 3}]})
    write(folder, 3, event(6, "joined"))
    folder.node_log(1).write_text(event(7, "anew"))
    lines = merged.follow()
    assert [next(lines).partition("Z ")[2] for _ in range(3)] == [
        "half and whole",
        "joined",
        "anew",
    ]


def test_a_wrong_node_or_folder_is_named(folder):
    with pytest.raises(CommandFailed, match="there is no node 7"):
        shown(folder, "7")
    with pytest.raises(CommandFailed, match="there is no log in"):
        shown(DataFolder(str(folder.path / "other")))
    assert len(list(logs.Logs(DataFolder(str(folder.node_folder(1))), ()).last(9))) == 2


def test_nodes_are_called_by_their_numbers_but_paths_stay(folder):
    folder.write({"format": 1, "nodes": [{"node": 0}, {"node": 2, "node_id": "abcd1234" * 4}]})
    write(folder, 0, event(9, "node abcd1234 is dead peer=abcd1234 in hints/abcd1234 12345678"))
    (line,) = logs.Logs(folder, [0]).last(1)
    assert line.endswith("node 2 is dead peer=2 in hints/abcd1234 12345678")
