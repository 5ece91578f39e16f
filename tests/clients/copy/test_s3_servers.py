"""Under test: `anel copy` with S3 servers that differ from AWS. A proxy before a node plays each."""

import gzip
import re
import threading
from contextlib import ExitStack, closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

import pytest

from anel.cli.copy import s3_copy
from anel.testing.free_ports import HOST
from tests.clients.copy.kit import s3_data
from tests.clients.copy.kit.command import copy, findings
from tests.clients.copy.test_s3 import emptied, url

TEXT = 500 * b"a line of a script\n"
OLD, NEW = ({"Bucket": bucket, "Key": "note"} for bucket in ("old", "new"))


@dataclass
class Reply:
    status: int
    headers: HTTPMessage
    body: bytes
    shows_length: bool = True


class Proxy(BaseHTTPRequestHandler):
    """Sends the reply of the server's `play`, which gets this request and may `forward` it."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.body = self.rfile.read(length := int(self.headers.get("Content-Length", 0)))
        assert len(self.body) == length
        reply = self.server.play(self)
        del reply.headers["Content-Length"], reply.headers["Transfer-Encoding"]
        if reply.shows_length:
            reply.headers["Content-Length"] = str(len(reply.body))
        self.send_response_only(reply.status)
        for name, value in [*reply.headers.items(), ("Connection", "close")]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(reply.body)

    def do_PUT(self):
        self.do_GET()

    def forward(self):
        del self.headers["Expect"]
        with closing(HTTPConnection(self.server.node)) as connection:
            connection.request(self.command, self.path, self.body, dict(self.headers))
            response = connection.getresponse()
            return Reply(response.status, response.headers, response.read())

    def asks(self, word):
        return word in urlsplit(self.path).query

    def downloads(self):
        return self.path == "/old/note" and self.command == "GET"

    def log_message(self, *_):
        pass


@pytest.fixture
def s3(ring, monkeypatch):
    monkeypatch.setattr(s3_copy, "_FIRST_PAUSE_S", 0)
    with emptied(ring) as client:
        client.create_bucket(Bucket="old")
        client.put_object(**OLD, Body=TEXT)
        yield client


@pytest.fixture
def playing(s3):
    """Yield a function that starts a proxy with a `play`, and returns its URL."""

    def start(play):
        server = stack.enter_context(ThreadingHTTPServer((HOST, 0), Proxy))
        server.play, server.node = play, urlsplit(url(s3)).netloc
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        stack.callback(server.shutdown)
        return f"http://{HOST}:{server.server_port}"

    with ExitStack() as stack:
        yield start


@pytest.mark.parametrize("is_versioned", [False, True])
def test_a_listing_that_breaks_off_at_either_side_is_no_agreement(s3, playing, is_versioned):
    def play(request):
        reply = request.forward()
        if request.asks("prefix"):
            reply.body = reply.body.replace(b"<IsTruncated>false", b"<IsTruncated>true")
        return reply

    if is_versioned:
        s3_data.set_versioning(s3, "old")
    copy(url(s3, "old"), url(s3, "new"))
    pair = f"{playing(play)}/old", url(s3, "new")
    assert "broke off" in findings(copy(*pair, exits=1), "not copied")[0]
    assert "broke off" in findings(copy(*pair[::-1], "--compare-only", exits=1))[0]


@pytest.mark.parametrize("is_versioned", [False, True])
def test_a_listing_is_followed_through_its_pages(s3, playing, is_versioned):
    def play(request):
        request.path += "&max-keys=1" if request.asks("prefix") else ""
        return request.forward()

    if is_versioned:
        s3_data.set_versioning(s3, "old")
    for key in ("a +%20", "ü"):
        s3_data.write_history(s3, OLD | {"Key": key}, "a-b")
    assert "Copied 3 keys" in copy(f"{playing(play)}/old", url(s3, "new"))
    copy(url(s3, "old"), url(s3, "new"), "--compare-only")


@pytest.mark.parametrize("shows_length", [True, False])
@pytest.mark.parametrize("unpacks_always", [False, True])
def test_a_packed_object_arrives_as_it_is_stored_or_not_at_all(
    s3, playing, shows_length, unpacks_always
):
    def play(request):
        reply = request.forward()
        wants_text = unpacks_always or request.headers["Accept-Encoding"] != "gzip"
        if request.downloads() and wants_text:
            del reply.headers["Content-Encoding"]
            reply.body, reply.shows_length = TEXT, shows_length
        assert "accept-encoding" not in request.headers["Authorization"]
        return reply

    s3.put_object(**OLD, Body=(packed := gzip.compress(TEXT)), ContentEncoding="gzip")
    output = copy(f"{playing(play)}/old", url(s3, "new"), exits=unpacks_always)
    if unpacks_always:
        assert "sends another number" in findings(output, "not copied")[0]
        assert not list(s3_data.entries(s3, "new"))
    else:
        assert s3.get_object(**NEW)["Body"].read() == packed


def test_a_proxy_that_packs_replies_and_hides_their_length_changes_nothing(s3, playing):
    def play(request):
        reply = request.forward()
        reply.shows_length = False
        if request.headers["Accept-Encoding"] == "gzip":
            reply.body, reply.headers["Content-Encoding"] = gzip.compress(reply.body), "gzip"
        return reply

    copy(f"{playing(play)}/old", url(s3, "new"))
    assert s3.get_object(**NEW)["Body"].read() == TEXT


@pytest.mark.parametrize("grantee", ["asking", "another"])
def test_in_an_acl_without_an_owner_only_the_asking_keys_grant_is_ignored(s3, playing, grantee):
    def play(request):
        reply = request.forward()
        if request.asks("acl"):
            reply.body = re.sub(rb"<Owner>.*</Owner>", b"", reply.body)
            reply.body = re.sub(rb"<ID>.*?</ID>", f"<ID>{grantee}</ID>".encode(), reply.body)
        return reply

    source = playing(play).replace("//", "//asking:secret@")
    output = copy(f"{source}/old", url(s3, "new"), exits=grantee == "another")
    assert ("FULL_CONTROL for another" in output) == (grantee == "another")
    assert "MinIO does not list" in output
    assert "MinIO" not in copy(url(s3, "old"), url(s3, "new"))


@pytest.mark.parametrize("is_overwritten", [False, True])
def test_an_etag_that_must_be_bare_still_guards_a_replacement(s3, playing, is_overwritten):
    def play(request):
        if request.command == "PUT" and (etag := request.headers["If-Match"]):
            if etag.startswith('"'):
                request.headers.replace_header("If-Match", '"another"')
            elif is_overwritten:
                s3.put_object(**NEW, Body=etag)
        return request.forward()

    s3.create_bucket(Bucket="new")
    s3.put_object(**NEW, Body="stale")
    copy(url(s3, "old"), f"{playing(play)}/new", "--replace", exits=is_overwritten)
    assert (s3.get_object(**NEW)["Body"].read() == TEXT) != is_overwritten
