"""The parts of many uploads take turns."""

from functools import partial
from random import Random

import pytest

from anel.doors.kit.body import Incoming
from anel.doors.kit.parts import writer as writer_module
from anel.doors.kit.parts.writer import PartWriter
from anel.errors import InvalidRequest
from anel.flow import gather
from tests.unit.doors.kit.objects.site import Site

PART = 100


class Uploads:
    """Clients that send as fast as they are read, to a ring that stores a part every 50 ms."""

    def __init__(self, monkeypatch):
        monkeypatch.setattr(writer_module, "PART_BYTES", PART)
        self.site = Site(1)
        self.store = self.site.store.parts
        self.stored = {}
        self.in_flight = self.most = self.busy_until_ms = 0
        monkeypatch.setattr(self.store, "add_part", self._add_part)

    async def _add_part(self, version, number, data):
        self.in_flight += 1
        self.most = max(self.most, self.in_flight)
        now_ms = self.store.backend.now_ms()
        self.busy_until_ms = max(self.busy_until_ms, now_ms) + 50
        await self.store.ring.sleep(self.busy_until_ms - now_ms)
        self.in_flight -= 1
        self.stored.setdefault(version, {})[number] = data

    def begin(self, body):
        pieces = [body[at : at + PART] for at in range(0, len(body), PART)]

        def send():
            while incoming.is_wanted:
                incoming.take(pieces.pop(0))
                if not pieces:
                    incoming.end()

        incoming = Incoming(len(body), send, partial(self.store.backend.post, send))
        incoming.begin(writer := PartWriter(self.store, incoming))
        return writer

    def finish(self, writers):
        """Return what was stored of each upload at the moment when it was acknowledged."""

        async def body_of(writer):
            parts = self.stored[(await writer.stored()).version]
            return b"".join(parts[number] for number in range(len(parts)))

        return self.site.run(gather(self.store.backend, [partial(body_of, w) for w in writers]))


@pytest.fixture
def uploads(monkeypatch):
    return Uploads(monkeypatch)


def test_fifty_uploads_have_few_parts_in_flight_and_all_end(uploads):
    bodies = [Random(number).randbytes(4 * PART - number % 2) for number in range(50)]
    writers = [uploads.begin(body) for body in bodies]
    assert uploads.finish(writers) == bodies
    assert 4 <= uploads.most <= 8


def test_a_single_upload_does_not_wait(uploads):
    writer = uploads.begin(bytes(10 * PART))
    assert uploads.in_flight == 3
    assert not uploads.store.admission.is_tight
    uploads.finish([writer])


def test_an_upload_that_is_cut_while_it_waits_stores_nothing_and_holds_up_nobody(uploads):
    *others, cut, last = (uploads.begin(bytes(5 * PART)) for _ in range(5))
    cut.cut()
    assert uploads.finish([*others, last]) == [bytes(5 * PART)] * 4
    with pytest.raises(InvalidRequest):
        uploads.site.run(cut.stored())
    assert cut.version not in uploads.stored
    assert uploads.store.admission.load == 0
