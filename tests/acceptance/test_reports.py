"""The metrics and the status tell the truth about every kind of data."""

import pytest

from tests.acceptance.ring import Ring, change
from tests.acceptance.sample import samples
from tests.process.kit.waiting import wait_until


@pytest.fixture(scope="module")
def ring(tmp_path_factory):
    with Ring(tmp_path_factory.mktemp("ring") / "data", 3) as ring:
        ring.write(samples())
        yield ring


@pytest.fixture(scope="module")
def clients(ring):
    with ring.clients(0) as clients:
        yield clients


@pytest.mark.promise("requests")
def test_its_reads_and_writes_are_counted(ring, clients, sample):
    first = ring.metric(0, "anel_requests_total")
    sample.read(clients)
    second = ring.metric(0, "anel_requests_total")
    change(sample, clients)
    assert first < second < ring.metric(0, "anel_requests_total")


class TestWhileOneReplicaIsDead:
    @pytest.fixture(scope="class", autouse=True)
    @staticmethod
    def _dead(ring):
        ring.kill(2)
        yield
        ring.start(2)

    @pytest.mark.promise("status")
    def test_status_shows_the_writes_that_it_lacks(self, ring, clients, sample):
        def lacking():
            return sum(ring.status(node)["debt"]["writes"] for node in (0, 1))

        def a_change_shows():
            before = lacking()  # Too high while a leader is silent: then both nodes count.
            change(sample, clients)
            return lacking() > before

        wait_until(a_change_shows)
        wait_until(lambda: all(ring.status(node)["behind"] for node in (0, 1)))


class TestWithoutAQuorum:
    @pytest.fixture(scope="class", autouse=True)
    @staticmethod
    def _dead(ring):
        ring.kill(1, 2)
        yield
        ring.start(1, 2)

    @pytest.mark.promise("failures")
    def test_its_failures_are_counted(self, ring, clients, sample):
        before = ring.metric(0, "anel_requests_failed_total")
        with pytest.raises(Exception):  # noqa: B017, PT011 - Each client has its own.
            change(sample, clients)
        assert ring.metric(0, "anel_requests_failed_total") > before
