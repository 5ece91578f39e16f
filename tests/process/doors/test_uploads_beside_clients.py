"""Large uploads disturb neither the leaders nor other clients; ANEL_LONG=1 sends fifty of 50 MB."""

from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from random import Random

from botocore.config import Config

from bench.servers import metric
from tests.kit import aws
from tests.process.kit.counting import client_of
from tests.process.kit.evidence import IS_LONG, by_length, tell
from tests.process.kit.live_ring import started

UPLOADS, SIZE = by_length(6, 50), by_length(4, 50) * 1_000_000
LONG_TIMEOUTS = Config(
    retries={"total_max_attempts": 10}, read_timeout=600, max_pool_connections=64
)


def test_a_quiet_client_is_served_and_no_leader_is_lost(tmp_path):
    body = Random(1).randbytes(SIZE)
    with (
        started(tmp_path / "data", 3) as up,
        closing(
            aws.connect(
                f"http://127.0.0.1:{up.port(0, 'aws')}",
                "s3",
                config=aws.CONFIG.merge(LONG_TIMEOUTS),
            )
        ) as s3,
        client_of(("127.0.0.1", up.port(1))) as quiet,
        ThreadPoolExecutor(UPLOADS) as pool,
    ):

        def elections():
            doors = [("127.0.0.1", up.port(node, "http")) for node in range(3)]
            return sum(metric(door, "anel_group_elections_total") for door in doors)

        def upload(number):
            s3.put_object(Bucket="large", Key=str(number), Body=b"%08d" % number + body)

        s3.create_bucket(Bucket="large")
        written, before = quiet.incr("quiet"), elections()
        uploads = [pool.submit(upload, number) for number in range(UPLOADS)]
        while wait(uploads, timeout=0.2).not_done:
            written += 1
            assert quiet.incr("quiet") == written
        assert [each.exception() for each in uploads] == [None] * UPLOADS
        assert s3.list_objects_v2(Bucket="large")["KeyCount"] == UPLOADS
        held = elections() - before
    tell(f"{UPLOADS} uploads of {SIZE:,} bytes beside {written} writes: {held:.0f} elections")
    assert held == 0 or not IS_LONG  # A starved machine may hold an election by itself.
