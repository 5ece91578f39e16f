"""Bodies too large for memory: they come and go piece by piece, no faster than the other side."""

from types import SimpleNamespace

from anel.doors.kit.body import Incoming, TakePiece
from anel.doors.kit.http import Request, Respond, Response
from anel.doors.kit.http_session import HttpDoor, HttpSession
from anel.errors import AnelError, RequestFailed

PUT = b"PUT /file HTTP/1.1\r\nHost: h\r\nContent-Length: 30000\r\n\r\n"
GET = b"GET /file HTTP/1.1\r\nHost: h\r\n\r\n"


class Pieces:
    """A source whose pieces a test hands out."""

    size = 6

    def __init__(self) -> None:
        self.take: TakePiece | None = None
        self.is_closed = False

    def close(self) -> None:
        self.is_closed = True

    def read(self, take: TakePiece) -> None:
        assert self.take is None
        self.take = take

    def give(self, piece: bytes | AnelError | None) -> None:
        take, self.take = self.take, None
        assert take is not None
        take(piece)


class Shelf(HttpDoor):
    """Takes bodies by PUT, and gives `source` to everybody."""

    def __init__(self) -> None:
        super().__init__(lambda: 0)
        self.source = Pieces()
        self.taken = b""
        self.is_cut = False
        self.has_ended = False
        self.incoming: Incoming | None = None
        self.respond: Respond = print

    def answer(self, request: Request, respond: Respond) -> None:
        self.respond, self.incoming = respond, request.incoming
        if request.incoming is None:
            respond(Response(b"", "text/plain", source=self.source))

    def streams(self, method, path, headers) -> bool:
        return method == "PUT"

    def refusal(self, status: int, reason: str) -> Response:
        return Response(reason.encode(), "text/plain", status)

    def take(self, data: bytes) -> None:
        self.taken += data

    def end(self) -> None:
        self.has_ended = True

    def cut(self) -> None:
        self.is_cut = True


class Client:
    """One connection to a shelf."""

    def __init__(self) -> None:
        self.shelf = Shelf()
        self.heard = b""
        self.end = ""
        connection = SimpleNamespace(
            has_client_left=bool,
            write=self._hear,
            flush=lambda: None,
            close=self._close,
            abort=self._abort,
            is_secure=lambda: False,
            client="127.0.0.1:1",
        )
        self.session = HttpSession(self.shelf, connection)

    def _hear(self, data: bytes) -> None:
        self.heard += data

    def _close(self) -> None:
        self.end = "closed"
        self.session.closed()

    def _abort(self) -> None:
        self.end = "aborted"
        self.session.closed()


def test_a_body_is_read_once_it_is_wanted_and_while_there_is_room() -> None:
    client = Client()
    shelf, session = client.shelf, client.session
    session.receive(PUT + b"early")
    assert session.paused
    assert not shelf.taken
    assert shelf.incoming is not None
    shelf.incoming.begin(shelf)
    assert not session.paused
    assert shelf.taken == b"early"
    shelf.incoming.is_full = True
    assert session.paused
    shelf.incoming.go_on()
    session.receive(bytes(29_995) + GET)  # More than a head may have; the next request waits.
    assert shelf.has_ended
    assert len(shelf.taken) == 30_000
    assert session.paused
    shelf.respond(Response(b"", status=201))
    assert client.heard.startswith(b"HTTP/1.1 201 Created\r\n")
    assert b"HTTP/1.1 200 OK\r\n" in client.heard


def test_who_asks_first_is_told_to_go_on_only_if_the_body_is_wanted() -> None:
    asking = PUT.replace(b"\r\n\r\n", b"\r\nExpect: 100-continue\r\n\r\n")
    client = Client()
    client.session.receive(asking)
    assert not client.heard
    assert client.shelf.incoming is not None
    client.shelf.incoming.begin(client.shelf)
    assert client.heard == b"HTTP/1.1 100 Continue\r\n\r\n"
    refused = Client()
    refused.session.receive(asking)
    refused.shelf.respond(Response(b"no", status=412))
    assert refused.heard.startswith(b"HTTP/1.1 412 ")
    assert refused.end == "closed"  # What follows would be the body.


def test_a_body_that_breaks_off_is_cut() -> None:
    for is_malformed in (False, True):
        client = Client()
        head = PUT.replace(b"Content-Length: 30000", b"Transfer-Encoding: chunked")
        client.session.receive(head)
        assert client.shelf.incoming is not None
        client.shelf.incoming.begin(client.shelf)
        client.session.receive(b"2\r\nab\r\n")
        if is_malformed:
            client.session.receive(b"what?\r\n")
            assert b"HTTP/1.1 400 " in client.heard
            assert client.end == "closed"
        else:
            client.session.closed()
        assert client.shelf.taken == b"ab"
        assert client.shelf.is_cut
        assert not client.shelf.has_ended


def test_an_answer_is_read_no_faster_than_its_client_reads() -> None:
    client = Client()
    source = client.shelf.source
    client.session.receive(GET + GET)
    source.give(b"abc")
    client.session.pause()
    source.give(b"def")
    assert source.take is None
    client.session.resume()
    source.give(None)
    assert client.heard.count(b"Content-Length: 6\r\n") == 2
    assert b"\r\n\r\nabcdefHTTP/1.1 200 OK\r\n" in client.heard


def test_no_piece_is_read_after_one_that_fills_the_clients_buffer() -> None:
    client = Client()
    client.session.connection.flush = client.session.pause
    client.session.receive(GET)
    client.shelf.source.give(b"abc")
    assert client.shelf.source.take is None


def test_the_source_of_a_body_that_is_not_sent_is_closed() -> None:
    """Or a HEAD would keep the parts of a replaced object from being deleted."""
    client = Client()
    client.session.receive(GET.replace(b"GET", b"HEAD"))
    assert client.shelf.source.is_closed


def test_an_answer_that_cannot_be_ended_does_not_pass_for_whole() -> None:
    client = Client()
    client.session.receive(GET)
    client.shelf.source.give(b"abc")
    client.shelf.source.give(RequestFailed("a part is missing"))
    assert client.heard.endswith(b"abc")
    assert client.end == "aborted"
