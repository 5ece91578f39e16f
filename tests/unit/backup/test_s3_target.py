"""A target in a bucket copes with outages, repeated deletions, and broken downloads and listings."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from anel.backup.targets import s3_target
from anel.backup.targets.stored import UnreadableError
from anel.backup.targets.target import open_target
from anel.cli.failures import CommandFailed
from anel.limits import BACKUP_LEASE_S, PRUNE_LEASE_S
from tests.kit.s3 import VARIABLES


class Scripted(BaseHTTPRequestHandler):
    """Sends the server's next answer: a status, a body, and how many bytes the body lacks."""

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, body, lacking = self.server.answers.pop(0)
        if not status:
            return  # The connection is closed without an answer.
        self.send_response(status)
        self.send_header("Content-Length", str(len(body) + lacking))
        self.end_headers()
        self.wfile.write(body)

    def do_DELETE(self):
        self.do_GET()

    def do_PUT(self):
        self.do_GET()

    def log_message(self, *_):
        pass


class Clock:
    """Moves only when the target pauses."""

    now_s = 0.0
    suspension_s = 0.0  # In each pause, the machine sleeps for so long.
    _suspended_s = 0.0

    def monotonic(self):
        return self.now_s

    def time(self):
        return self.now_s + self._suspended_s

    def sleep(self, seconds):
        self.now_s += seconds
        self._suspended_s += self.suspension_s


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    monkeypatch.setattr(s3_target, "time", clock := Clock())
    return clock


@pytest.fixture
def answers():
    return []


@pytest.fixture
def target(answers, monkeypatch):
    for name, value in VARIABLES.items():
        monkeypatch.setenv(name, value)
    with ThreadingHTTPServer(("127.0.0.1", 0), Scripted) as server:
        server.answers = answers
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield open_target("s3://backups/shop", f"http://127.0.0.1:{server.server_port}")
        finally:
            server.shutdown()
            thread.join()


def error(status, code):
    return status, f"<Error><Code>{code}</Code></Error>".encode(), 0


def page(name, *, is_last, storage_class="STANDARD"):
    more = "" if is_last else f"<NextContinuationToken>{name}</NextContinuationToken>"
    text = (
        f"<ListBucketResult><IsTruncated>{str(not is_last).lower()}</IsTruncated>{more}"
        f"<Contents><Key>shop/{name}</Key><Size>1</Size>"
        f"<StorageClass>{storage_class}</StorageClass>"
        "<LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents></ListBucketResult>"
    )
    return 200, text.encode(), 0


def test_a_download_that_breaks_off_is_begun_again(target, answers):
    answers += [(200, b"wh", 3)] * 4 + [(200, b"whole", 0)]
    assert target.read("chunks/a") == b"whole"


BUSY, DROPPED, DONE = error(503, "SlowDown"), (0, b"", 0), (200, b"", 0)
REQUESTS = {
    "read": lambda target: target.read("a"),
    "write": lambda target: target.write("a", b""),
    "delete": lambda target: target.delete(["a"]),
    "list": lambda target: list(target.listing("chunks/")),
}


@pytest.mark.parametrize("request_", REQUESTS)
@pytest.mark.parametrize("failure", [BUSY, DROPPED, (502, b"Bad Gateway", 0)])
def test_a_request_is_repeated_for_a_minute_and_the_next_one_is_not(
    target, answers, clock, capsys, request_, failure
):
    answers += [DONE] + [failure] * 99
    target.read("a")
    for _ in range(2):
        with pytest.raises(CommandFailed, match="s3://backups/shop cannot be"):
            REQUESTS[request_](target)
        assert 60 < clock.now_s < 70
    # A schedule logs only the lines that begin so.
    assert capsys.readouterr().err.count("warning: s3://backups/shop fails") == 1
    answers[:] = [DONE] + [failure] * 9 + [page("chunks/a", is_last=True)]
    target.read("a")
    REQUESTS[request_](target)
    assert not answers


@pytest.mark.parametrize(
    ("request_", "lease_s"), [("delete", PRUNE_LEASE_S), ("write", BACKUP_LEASE_S)]
)
def test_a_change_is_not_repeated_once_its_lease_may_have_expired(
    target, answers, clock, request_, lease_s
):
    answers += [DROPPED, DONE]
    clock.suspension_s = lease_s / 2
    with pytest.raises(CommandFailed, match="may have expired"):
        REQUESTS[request_](target)
    assert answers == [DONE]


def test_a_bucket_that_is_busy_from_the_start_is_waited_for(target, answers):
    answers += [BUSY] * 9 + [page("chunks/a", is_last=False)]
    answers += [BUSY] * 9 + [(200, b"<ListBucketResult>", 0), page("chunks/b", is_last=True)]
    assert [each.name for each in target.listing("chunks/")] == ["chunks/a", "chunks/b"]


@pytest.mark.parametrize("failure", [DROPPED, (502, b"Bad Gateway", 0), error(403, "NoKey")])
def test_a_wrong_endpoint_or_key_fails_at_once(target, answers, clock, failure):
    answers += [failure] * 99
    with pytest.raises(CommandFailed, match="cannot be read"):
        target.read("a")
    assert clock.now_s < 1


@pytest.mark.parametrize(
    "last",
    [
        (200, b"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>", 0),
        page("chunks/a", is_last=False),
        (200, b"<html></html>", 0),
        DONE,
    ],
    ids=["no token", "the same token", "another document", "no document"],
)
def test_a_listing_that_breaks_off_is_an_error(target, answers, last):
    answers += [page("chunks/a", is_last=False), last]
    with pytest.raises(CommandFailed, match="the listing of bucket backups broke off"):
        list(target.listing("chunks/"))


def test_a_refused_download_is_not_repeated(target, answers):
    answers += [error(403, "AccessDenied")] * 2
    with pytest.raises(CommandFailed, match="AccessDenied"):
        target.read("chunks/a")
    assert len(answers) == 1


def test_a_deletion_goes_on_after_objects_that_are_missing(target, answers):
    answers += [error(404, "NoSuchKey"), (404, b"", 0), (204, b"", 0)]
    target.delete(["a", "b", "c"])
    assert not answers


@pytest.mark.parametrize(("status", "code"), [(404, "NoSuchBucket"), (403, "AccessDenied")])
def test_a_deletion_fails_for_any_other_error(target, answers, status, code):
    answers.append(error(status, code))
    with pytest.raises(CommandFailed, match=code):
        target.delete(["a"])


def test_a_listing_reports_each_page_before_it_asks_for_the_next(target, answers):
    answers += [page("chunks/a", is_last=False), page("chunks/b", is_last=True)]
    pages_left = []
    listed = target.listing("chunks/", lambda: pages_left.append(len(answers)))
    assert ([each.name for each in listed], pages_left) == (["chunks/a", "chunks/b"], [1, 0])


@pytest.mark.parametrize(
    ("storage_class", "is_archived"),
    [("GLACIER", True), ("DEEP_ARCHIVE", True), ("GLACIER_IR", False), ("STANDARD_IA", False)],
)
def test_a_listing_tells_which_objects_are_archived(
    target, answers, storage_class, is_archived
):
    answers.append(page("chunks/a", is_last=True, storage_class=storage_class))
    assert [each.is_archived for each in target.listing("chunks/")] == [is_archived]


def test_an_archived_object_is_unreadable(target, answers):
    answers.append(error(403, "InvalidObjectState"))
    with pytest.raises(UnreadableError, match="archived"):
        target.read("chunks/a")
