"""Files over HTTP, at nodes of a simulated ring: whole, in ranges, under conditions."""

import gc
import json
from collections.abc import Mapping
from hashlib import sha256
from random import Random

import pytest

from anel.doors.http.files.endpoint import ROOT
from anel.doors.http.files.store import FileStore
from anel.doors.kit.backend import NodePlace
from anel.errors import RequestFailed
from anel.files.rows import PART_BYTES
from anel.simulation.doors import backend_of
from tests.kit.ring import WholeRing
from tests.unit.doors.http.node import Browser, body_of, status_of

CONTENT = Random(1).randbytes(PART_BYTES + 100)
TAG = f'"{sha256(CONTENT).hexdigest()}"'
WAIT_MS = 20_000


class Library:
    """A ring with an HTTP door at each node."""

    def __init__(self, nodes: int = 3) -> None:
        self.town = WholeRing(nodes, rows=0)
        self.world = self.town.world
        self.browsers = [self._browser(index) for index in range(nodes)]

    def _browser(self, index: int) -> Browser:
        browser = Browser()
        node = self.town.node(index)
        backend = backend_of(node)
        places = [NodePlace(b"", (host, 8500), 0, True, host == "a") for host in "ba"]
        backend.places = lambda _: places  # Simulated nodes have no doors.
        browser.node.files = FileStore(backend, node.env.random.randbytes)
        return Browser(browser.node)

    def ask(
        self, method: str, path: str, body: bytes = b"", at: int = 0, **headers: str
    ) -> tuple[int, Mapping[str, str], bytes]:
        """Send a request; return the status, the headers and the body."""
        browser = self.browsers[at]
        if method == "PUT":
            headers["Content_Length"] = str(len(body))
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        browser.received = browser.ask(method, ROOT + path, body, **named)
        session = browser.session
        assert self.world.run(WAIT_MS, lambda: session.is_idle and bool(browser.received))
        answer, browser.received = browser.received, b""
        head = answer.partition(b"\r\n\r\n")[0].decode().split("\r\n")[1:]
        fields = dict(line.split(": ", 1) for line in head)
        return status_of(answer), fields, body_of(answer)


@pytest.fixture(scope="module")
def library() -> Library:
    return Library()


def test_a_file_is_read_at_another_node(library: Library) -> None:
    assert library.ask("GET", "a")[0] == 404  # Before there are tables.
    status, fields, _ = library.ask("PUT", "a", CONTENT, Content_Type="text/x")
    assert (status, fields["ETag"]) == (201, TAG)
    status, fields, body = library.ask("GET", "a", at=1)
    assert (status, fields["ETag"], fields["Content-Type"]) == (200, TAG, "text/x")
    assert body == CONTENT
    status, fields, body = library.ask("HEAD", "a", at=2)
    assert (status, fields["Content-Length"], body) == (200, str(len(CONTENT)), b"")


@pytest.mark.parametrize(
    ("asked", "status", "expected"),
    [
        ("bytes=0-4", 206, CONTENT[:5]),
        (f"bytes={PART_BYTES - 1}-{PART_BYTES}", 206, CONTENT[PART_BYTES - 1 :][:2]),
        (f"bytes={PART_BYTES}-", 206, CONTENT[PART_BYTES:]),
        ("bytes=-7", 206, CONTENT[-7:]),
        ("bytes=0-", 206, CONTENT),
        (f"bytes=0-{len(CONTENT) - 1}", 206, CONTENT),
        (f"bytes=-{len(CONTENT) + 1}", 206, CONTENT),
        ("bytes=5-4", 200, CONTENT),
        ("bytes=0-1,4-5", 200, CONTENT),
        ("lines=1-2", 200, CONTENT),
        (f"bytes={len(CONTENT)}-", 416, None),
        ("bytes=-0", 416, None),
    ],
    ids=lambda value: "bytes" if isinstance(value, bytes) else None,
)
def test_a_range(library: Library, asked: str, status: int, expected: bytes | None) -> None:
    library.ask("PUT", "r", CONTENT)
    found, fields, body = library.ask("GET", "r", Range=asked)
    assert found == status
    if expected is None:
        assert fields["Content-Range"] == f"bytes */{len(CONTENT)}"
    else:
        assert body == expected
        assert ("Content-Range" in fields) == (status == 206)


def test_conditions_are_judged_on_the_present_version(library: Library) -> None:
    def put(body: bytes, **headers: str) -> int:
        return library.ask("PUT", "c", body, **headers)[0]

    assert put(CONTENT, If_Match="*") == 412
    assert put(CONTENT, If_None_Match="*") == 201
    assert put(b"new", If_None_Match="*") == 412
    assert put(b"new", If_Match=f'"nonsense", {TAG}') == 204
    assert put(b"late", If_Match=TAG) == 412
    assert library.ask("DELETE", "c", If_Match=TAG)[0] == 412
    assert library.ask("GET", "c", If_None_Match=TAG)[2] == b"new"
    assert library.ask("GET", "c", If_None_Match="*")[0] == 304
    date = library.ask("HEAD", "c")[1]["Last-Modified"]
    assert library.ask("GET", "c", If_Modified_Since=date)[0] == 304
    assert library.ask("GET", "c", If_Modified_Since="yesterday")[0] == 200
    assert library.ask("DELETE", "c")[0] == 204
    assert library.ask("DELETE", "c")[0] == 404


def test_if_match_takes_only_strong_tags_and_if_none_match_weak_ones_too(
    library: Library,
) -> None:
    library.ask("PUT", "weak", CONTENT)
    for method in ("GET", "PUT", "DELETE"):
        assert library.ask(method, "weak", If_Match=f"W/{TAG}")[0] == 412
    assert library.ask("GET", "weak", If_None_Match=f'"other", W/{TAG}')[0] == 304
    assert library.ask("PUT", "weak", If_None_Match=f'"other", W/{TAG}')[0] == 412


@pytest.mark.parametrize(
    "old",
    [
        "Sun, 06 Nov 1994 08:49:37 GMT",
        "Sunday, 06-Nov-94 08:49:37 GMT",
        "Sun Nov  6 08:49:37 1994",
    ],
)
def test_a_file_that_was_modified_since_is_left_alone(library: Library, old: str) -> None:
    library.ask("PUT", "since", b"first")
    for method in ("GET", "HEAD", "PUT", "DELETE"):
        assert library.ask(method, "since", If_Unmodified_Since=old)[0] == 412
    _, fields, body = library.ask("GET", "since")
    assert body == b"first"
    date, tag = fields["Last-Modified"], fields["ETag"]
    assert library.ask("GET", "since", If_Unmodified_Since=date)[0] == 200
    assert library.ask("GET", "since", If_Unmodified_Since="yesterday")[0] == 200
    assert library.ask("GET", "since", If_Unmodified_Since=old, If_Match=tag)[0] == 200
    assert library.ask("DELETE", "since", If_Unmodified_Since=date)[0] == 204
    assert library.ask("DELETE", "since", If_Unmodified_Since=date)[0] == 404
    assert library.ask("PUT", "since", b"new", If_Unmodified_Since=old)[0] == 201


def test_a_file_that_is_modified_during_an_upload_stays(library: Library) -> None:
    library.ask("PUT", "race", b"first")
    date = library.ask("HEAD", "race")[1]["Last-Modified"]
    slow = library.browsers[1]
    headers = {"Content-Length": "4", "If-Unmodified-Since": date}
    assert not slow.ask("PUT", ROOT + "race", **headers)
    assert library.world.run(WAIT_MS, lambda: slow.session.is_receiving)
    library.world.run(1000, lambda: False)
    assert library.ask("PUT", "race", b"quick")[0] == 204
    slow.session.receive(b"slow")
    assert library.world.run(WAIT_MS, lambda: bool(slow.received))
    answer, slow.received = slow.received, b""
    assert status_of(answer) == 412
    assert library.ask("GET", "race")[2] == b"quick"


def test_equal_parts_are_kept_once(library: Library) -> None:
    library.ask("PUT", "same/1", CONTENT)
    library.ask("PUT", "same/2", CONTENT * 2)
    listed = json.loads(library.ask("GET", "same/")[2])["files"]
    assert {(file["path"], file["size"]) for file in listed} == {
        ("same/1", len(CONTENT)),
        ("same/2", 2 * len(CONTENT)),
    }
    assert library.ask("GET", "same/2", at=1)[2] == CONTENT * 2


@pytest.mark.parametrize("path", ["..", "a/../b", "/a", "a//b", "a%00b", "%FF", "x" * 1025])
def test_a_bad_path_is_refused(library: Library, path: str) -> None:
    assert library.ask("GET", path)[0] == 400


@pytest.mark.parametrize(
    ("method", "headers", "status"),
    [
        ("PUT", {"Content_Encoding": "gzip"}, 501),
        ("PUT", {"Content_Range": "bytes 0-1/5"}, 501),
        ("PUT", {"Content_Length": str(1 << 51)}, 413),
        ("PUT", {"Origin": "http://other.example"}, 403),
        ("PATCH", {}, 405),
    ],
)
def test_what_is_not_done_is_told(method: str, headers: dict[str, str], status: int) -> None:
    browser = Library().browsers[0]
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    assert status_of(browser.ask(method, f"{ROOT}a", b"", **named)) == status


def test_a_missing_part_ends_the_answer_early(library: Library) -> None:
    library.ask("PUT", "lost", b"lost")
    browser = library.browsers[0]
    ended: list[bool] = []
    browser.session.connection.abort = lambda: ended.append(True)
    store = browser.node.files

    async def lose(_):
        raise RequestFailed("gone")

    store.part = lose
    browser.received = browser.ask("GET", f"{ROOT}lost")
    assert library.world.run(WAIT_MS, lambda: bool(ended))
    assert b"lost" not in body_of(browser.received)


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_nodes_own_copy_is_served_only_if_its_checksum_is_right(is_damaged: bool) -> None:
    library = Library()
    library.ask("PUT", "a", CONTENT)
    backend = library.browsers[0].node.files.backend
    get, read_row, ordinary = backend.get_unverified, backend.read_row, []
    backend.read_row = lambda *read: ordinary.append(read) or read_row(*read)
    if is_damaged:
        backend.get_part = lambda _: (b"another part", 0)
        backend.get_unverified = lambda key: get(key)[:-1] + bytes((get(key)[-1] ^ 1,))
    assert library.ask("GET", "a")[2] == CONTENT
    assert len(ordinary) == (2 if is_damaged else 0)


def test_an_upload_leaves_no_part_to_the_garbage_collector() -> None:
    library = Library()
    gc.collect()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        assert library.ask("PUT", "a", CONTENT)[0] == 201
        gc.collect()
        held = gc.get_referents(*gc.garbage)
        held += gc.get_referents(*(each for each in held if isinstance(each, dict | tuple)))
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
    assert not [
        len(each) for each in held if isinstance(each, bytes) and len(each) >= PART_BYTES
    ]
