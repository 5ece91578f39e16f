"""Under test: redis-benchmark runs as docs/reference/resp.md says, pipelined as well."""

import re
import subprocess
from pathlib import Path

import pytest

from anel.testing.local_ring import LocalRing

pytestmark = pytest.mark.redis_cli

PAGE = Path(__file__).resolve().parents[3] / "docs/reference/resp.md"
SECONDS_MAX = 120
REQUESTS = 200
CLIENTS = (
    5  # Pipelines of MSET from more are 3,200 programs at once: too slow where others work.
)


@pytest.mark.parametrize("pipeline", [1, 16])
@pytest.mark.parametrize("node", [0, 2])
def test_all_that_the_page_says_is_measured(ring: LocalRing, pipeline: int, node: int) -> None:
    (documented,) = re.findall(r"^redis-benchmark .+$", PAGE.read_text(), re.MULTILINE)
    host, port = ring.nodes[node].address("resp")
    # Of an option that is given twice the second counts.
    options = f"-h {host} -p {port} -P {pipeline} -n {REQUESTS} -c {CLIENTS} --csv"
    ended = subprocess.run(
        [*documented.split(), *options.split()],
        capture_output=True,
        text=True,
        check=False,
        timeout=SECONDS_MAX,
    )
    assert (ended.returncode, ended.stderr) == (0, "")
    names = [line.split(",")[0].strip('"') for line in ended.stdout.splitlines()[1:]]
    assert names == ["PING_INLINE", "PING_MBULK", "SET", "GET", "INCR", "MSET (10 keys)"]
    rates = [float(line.split(",")[1].strip('"')) for line in ended.stdout.splitlines()[1:]]
    assert min(rates) > 0
