"""Downloads that wait for their clients fit into client buffers that were made smaller."""

from contextlib import ExitStack, closing
from http.client import HTTPConnection
from random import Random

import pytest

from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, started
from tests.process.kit.waiting import HANG_SECONDS

BODY = Random(1).randbytes(
    8 << 20
)  # More than the kernel takes for a client that does not read.
DOWNLOADS = 32


@pytest.fixture(scope="module")
def up(tmp_path_factory):
    variables = LONG_NODE_TIMEOUTS | {"ANEL_LIMITS_CLIENT_BUFFER_BYTES": "24MiB"}
    with started(tmp_path_factory.mktemp("slow") / "data", 1, variables=variables) as up:
        yield up


@pytest.mark.parametrize(
    ("door", "writes"),
    [("aws", {"/bucket": b"", "/bucket/key": BODY}), ("http", {"/files/name": BODY})],
    ids=["objects", "files"],
)
def test_no_waiting_download_is_cut_off(up, door, writes):
    with ExitStack() as stack:

        def send(method, path, body=None):
            client = HTTPConnection("127.0.0.1", up.port(0, door), timeout=HANG_SECONDS)
            stack.enter_context(closing(client)).request(method, path, body)
            return stack.enter_context(client.getresponse())

        for path, body in writes.items():
            assert send("PUT", path, body).status in (200, 201)
        responses = [send("GET", path) for _ in range(DOWNLOADS)]
        assert all(each.read() == BODY for each in responses)
