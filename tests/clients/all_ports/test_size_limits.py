"""An operator declares and changes size limits, and sees what is near them."""

import json
from contextlib import closing
from http.client import HTTPConnection

import pytest
from redis import OutOfMemoryError, Redis

from anel.limits import MIB
from tests.kit import aws
from tests.process.kit.evidence import IS_LONG
from tests.process.kit.live_ring import addresses, get, metric, started
from tests.process.kit.up_process import anel
from tests.process.kit.waiting import wait_until

SETTINGS = """
[declare]
bucket.photos.limit = "100k"
database.1 = {limit = "1MiB", policy = "allkeys-lru"}
"""


def test_declared_limits_are_set_once_and_the_status_warns_of_a_full_bucket(tmp_path):
    (settings := tmp_path / "settings.toml").write_text(SETTINGS)
    with (
        started(tmp_path / "data", 1, "--config", str(settings)) as up,
        Redis(*addresses(up)[0], db=1) as cache,
        closing(aws.connect(f"http://127.0.0.1:{up.port(0, 'aws')}", "s3")) as s3,
    ):
        assert cache.config_get("maxmemory*") == {
            "maxmemory": "1048576",
            "maxmemory-policy": "allkeys-lru",
        }
        script = "return redis.call('SET', KEYS[1], string.rep('v', ARGV[1]))"
        assert cache.eval(script, 1, "small", 1_000) == b"OK"
        with pytest.raises(OutOfMemoryError, match="Q13"):
            cache.eval(script, 1, "huge", 2_000_000)
        assert cache.keys() == [b"small"]
        s3.put_object(Bucket="photos", Key="first", Body=bytes(95_000))
        with aws.refused("size limit", "QuotaExceeded"):
            s3.put_object(Bucket="photos", Key="second", Body=bytes(10_000))
        wait_until(lambda: "bucket photos has" in "".join(get(up, 0, "/status")["warnings"]))
        assert metric(up, 0, "anel_size_lasting_bytes") > 95_000
        removed = anel("limit", "database", "1", "0", "--data", str(up.data), "--json")
        assert [each["name"] for each in json.loads(removed.stdout)] == ["photos"]
    with started(tmp_path / "data", 1, "--config", str(settings)) as up:
        assert [(it["name"], it["is_near"]) for it in get(up, 0, "/limits")] == [
            ("photos", True)
        ]


def test_uploads_that_break_off_or_outgrow_the_limit_leave_no_bytes_and_no_reservation(
    tmp_path,
):
    (settings := tmp_path / "settings.toml").write_text('declare.bucket.photos.limit = "4MiB"')
    with started(tmp_path / "data", 1, "--config", str(settings)) as up:

        def part_files():
            return [
                each
                for each in up.data.rglob("parts/**/*")
                if each.is_file() and each.name != "HOLD"
            ]

        for is_cut in (True, False):
            with closing(HTTPConnection("127.0.0.1", up.port(0, "aws"), timeout=60)) as link:
                link.putrequest("PUT", "/photos/endless")
                link.putheader("Transfer-Encoding", "chunked")
                link.endheaders(b"%x\r\n%b\r\n" % (3 * MIB, bytes(3 * MIB)))
                wait_until(part_files)
                if not is_cut:
                    link.send(b"%x\r\n%b\r\n" % (MIB, bytes(MIB)))
                    assert b"QuotaExceeded" in link.getresponse().read()
            wait_until(lambda: not part_files())
        with closing(aws.connect(f"http://127.0.0.1:{up.port(0, 'aws')}", "s3")) as s3:
            s3.put_object(Bucket="photos", Key="fits", Body=bytes(3 * MIB))


if IS_LONG:

    @pytest.mark.parametrize(
        ("options", "names"),
        [
            ((), ["1", "photos"]),
            (("--merge",), ["photos"]),
            (("--bucket", "photos", "--as", "copy"), ["copy"]),
        ],
    )
    def test_a_restore_brings_the_limits_of_what_it_restores(tmp_path, options, names):
        (settings := tmp_path / "settings.toml").write_text(SETTINGS)
        backup = str(tmp_path / "backup")
        with started(tmp_path / "old", 1, "--config", str(settings)) as up:
            with Redis(*addresses(up)[0], db=1) as cache:
                cache.set("key", "value")
            assert anel("backup", "--to", backup, "--data", str(up.data)).returncode == 0
        with started(tmp_path / "new", 1) as up:
            restored = anel("restore", backup, *options, "--data", str(up.data))
            assert restored.returncode == 0, restored.stderr
            assert sorted(each["name"] for each in get(up, 0, "/limits")) == names
