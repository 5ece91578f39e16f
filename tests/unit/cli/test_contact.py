"""Under test: anel.cli.contact asks the ring that was meant, and no other."""

import json
import os
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from unittest.mock import Mock

import pytest

from anel.cli import contact as under_test
from anel.cli.admin.lookup import Place, lookup
from anel.cli.admin.roles import show as show_roles
from anel.cli.contact import CONTACT_DEFAULT, Contact, find
from anel.cli.failures import CommandFailed, NoAnswer
from anel.supervisors.data_folder import FORMAT, DataFolder
from anel.supervisors.failures import NoRing, NothingRuns

Serve = Callable[[str], "Door"]


class Door(HTTPServer):
    """An HTTP door of a ring with a name, which notes what it is asked."""

    def __init__(self, cluster_name: str) -> None:
        super().__init__(("127.0.0.1", 0), _Answers)
        self.cluster_name = cluster_name
        self.asked: list[str] = []

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.server_port}"


class _Answers(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        assert isinstance(self.server, Door)
        self.server.asked.append(f"{self.command} {self.path}")
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        answer = {"cluster_name": self.server.cluster_name}
        if self.path == "/status":
            answer["ring_folder"] = f"/rings/{self.server.cluster_name}"
        body = json.dumps(answer).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET  # noqa: N815 - As http.server calls it.

    def log_message(self, format: str, *_: object) -> None:
        pass


@contextmanager
def served(cluster_name: str) -> Iterator[Door]:
    with Door(cluster_name) as door:
        thread = threading.Thread(target=door.serve_forever, args=(0.01,))
        thread.start()
        yield door
        door.shutdown()
        thread.join()


@pytest.fixture
def serve() -> Iterator[Serve]:
    with ExitStack() as doors:
        yield lambda name: doors.enter_context(served(name))


@pytest.fixture(autouse=True)
def long_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Wait for the answers of this process, however long it is held up."""
    monkeypatch.setattr(under_test, "TIMEOUT_SECONDS", 60.0)


def folder_of(path: Path, *addresses: str) -> DataFolder:
    """Make the folder of ring `ours`, whose nodes had these doors when it last ran."""
    nodes = [
        {"node": node, "node_id": f"{node:032x}", "http": address}
        for node, address in enumerate(addresses)
    ]
    folder = DataFolder(str(path))
    folder.write({"format": FORMAT, "cluster_name": "ours", "nodes": nodes})
    return folder


def test_a_door_that_another_ring_has_taken_is_passed_over(
    tmp_path: Path, serve: Serve
) -> None:
    stranger, own = serve("theirs"), serve("ours")
    contact = find(None, folder_of(tmp_path, stranger.address, own.address))
    assert contact.get("/ring") == {"cluster_name": "ours"}
    contact.change("POST", "/keyspaces", {})
    assert own.asked[-2:] == ["GET /ring", "POST /keyspaces"]
    assert set(stranger.asked) == {"GET /status"}
    assert contact.own_addresses() == [own.address]


def test_where_only_another_ring_answers_the_error_says_so_and_what_to_do(
    tmp_path: Path, serve: Serve
) -> None:
    stranger = serve("theirs")
    folder = folder_of(tmp_path, stranger.address, stranger.address)
    met = f"{stranger.address}, {stranger.address}: another ring, theirs"
    told = f"{met}.*start the ring in .* with `anel up"
    for path in ("/status", "/ring"):
        with pytest.raises(NoAnswer, match=told):
            find(None, folder).get(path)
    with pytest.raises(NoAnswer, match=told):
        find(None, folder).change("POST", "/keyspaces", {})
    with pytest.raises(NoAnswer, match="another ring, theirs"):
        lookup(find(None, folder), folder, Place(("k",), "", start=0), trace=True, as_json=True)
    assert set(stranger.asked) == {"GET /status"}


def test_a_named_door_is_asked_whatever_the_folder_holds(tmp_path: Path, serve: Serve) -> None:
    stranger = serve("theirs")
    contact = find(stranger.address, folder_of(tmp_path, "127.0.0.1:1"))
    assert contact.get("/ring") == {"cluster_name": "theirs"}


def test_a_named_folder_without_a_ring_is_an_error_and_not_another_ring(tmp_path: Path) -> None:
    with pytest.raises(NothingRuns, match="there is no ring in"):
        find(None, DataFolder(str(tmp_path / "mistyped")))


def test_without_a_ring_in_the_default_folder_the_error_names_that_of_the_running_one(
    tmp_path: Path, serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    def message(folder: str) -> str:
        with pytest.raises(NoRing) as caught:
            DataFolder(folder).running()
        return str(under_test.with_running_ring(caught.value))

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(under_test, "CONTACT_DEFAULT", serve("my ring").address)
    assert message("data").endswith("add --data '/rings/my ring'")
    assert "/rings" not in message("mistyped")


def test_the_folder_of_a_node_that_is_stopped_is_told_from_an_empty_one(tmp_path: Path) -> None:
    (tmp_path / "node.json").touch()
    with pytest.raises(NothingRuns, match=r"the node in .* is not running: start it"):
        find(None, DataFolder(str(tmp_path)))


def test_the_folder_of_another_user_is_named_as_such(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "access", lambda *_: False)  # Root may read everything.
    with pytest.raises(CommandFailed, match=r"belongs to user \S+: run this as"):
        find(None, DataFolder(str(tmp_path)))
    with pytest.raises(CommandFailed, match="belongs to user"):
        show_roles(str(tmp_path), as_json=False)


def test_a_user_without_a_name_is_named_by_its_id(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "access", lambda *_: False)
    monkeypatch.setattr(Path, "owner", Mock(side_effect=KeyError))
    with pytest.raises(CommandFailed, match=f"belongs to user {tmp_path.stat().st_uid}: run"):
        find(None, DataFolder(str(tmp_path)))


def test_where_no_folder_was_named_the_usual_address_is_asked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    assert find(None, DataFolder("./data")).addresses == [CONTACT_DEFAULT]


def test_what_is_no_http_door_is_named_without_its_bytes() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.listen()
        host, port = server.getsockname()
        contact = Contact([f"{host}:{port}"], "advice")

        def answer() -> None:
            client, _ = server.accept()
            client.recv(65_536)  # Closing on what was not read would cut the answer off.
            client.sendall(b"\x85\0\0\0 binary \r\n")
            client.close()

        thread = threading.Thread(target=answer)
        thread.start()
        with pytest.raises(NoAnswer, match="it does not speak HTTP") as refused:
            contact.get("/status")
        thread.join()
    assert str(refused.value).isprintable()


def test_a_ring_that_is_slow_is_not_said_to_need_a_start(tmp_path, monkeypatch):
    monkeypatch.setattr("anel.cli.contact.TIMEOUT_SECONDS", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as mute:
        folder = folder_of(tmp_path, f"127.0.0.1:{mute.getsockname()[1]}")
        with pytest.raises(NoAnswer, match="may be overloaded") as raised:
            find(None, folder).get("/status")
    assert "anel up" not in str(raised.value)
