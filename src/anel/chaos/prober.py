"""Probes an HTTP service continuously, as its users would, and records every outcome.

A request starts every 20 ms, whether or not earlier ones were answered. The share of failed
requests is therefore also the share of the time in which the service was unavailable.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Iterable
from typing import Any, NamedTuple

from anel.chaos.seen import quantile

PACE_S = 0.02
TIMEOUT_S = 3.0
BODY_BYTES_MAX = 1 << 20
SECONDS_A_YEAR = 365 * 24 * 3600


class Probe(NamedTuple):
    """One request.

    Attributes:
        began: The monotonic start time, in seconds.
        ended: When it was answered or abandoned.
        error: What went wrong; empty if it was answered.
    """

    began: float
    ended: float
    error: str


class Prober:
    """Requests one path repeatedly.

    Args:
        port: A port on this machine.
        tries: How often a request is tried before it counts as failed.
        pace_s: The interval between the starts of two requests.

    Attributes:
        probes: All requests, in the order in which they ended.
    """

    def __init__(self, port: int, path: str, *, tries: int = 1, pace_s: float = PACE_S) -> None:
        self._port = port
        self._path = path
        self._tries = tries
        self._pace_s = pace_s
        self.probes: list[Probe] = []

    async def work(self, lasts_s: float) -> None:
        """Probe for `lasts_s` seconds, and wait for the last responses."""
        began = time.monotonic()
        async with asyncio.TaskGroup() as group:
            for number in range(int(lasts_s / self._pace_s)):
                await asyncio.sleep(began + number * self._pace_s - time.monotonic())
                group.create_task(self._probe())

    async def _probe(self) -> None:
        began = time.monotonic()
        error = ""
        for _ in range(self._tries):
            error = await self._ask()
            if not error:
                break
        self.probes.append(Probe(began, time.monotonic(), error))

    async def _ask(self) -> str:
        try:
            async with asyncio.timeout(TIMEOUT_S):
                return await get(self._port, self._path)
        except TimeoutError:
            return f"no answer in {TIMEOUT_S:.0f} s"
        except OSError, EOFError:
            return "connection lost"


async def get(port: int, path: str) -> str:
    """GET a path; return what is wrong with the response, or "" if it succeeded.

    Raises:
        OSError, EOFError: The connection ended before the answer did.
    """
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    try:
        request = f"GET {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: close\r\n\r\n"
        writer.write(request.encode())
        head = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").lower().split("\r\n")
        for line in head:
            if line.startswith("content-length:"):
                await reader.readexactly(min(int(line[15:]), BODY_BYTES_MAX))
        status = int(head[0].split()[1])
    except ValueError, IndexError, asyncio.LimitOverrunError:
        return "no HTTP"
    finally:
        writer.close()
    return "" if 200 <= status < 400 else f"HTTP {status}"


def summary(probes: Iterable[Probe]) -> dict[str, Any]:
    """Summarise the probes for the JSON report."""
    probes = sorted(probes)
    answered = sorted(1000 * (each.ended - each.began) for each in probes if not each.error)
    failed = len(probes) - len(answered)
    share = len(answered) / len(probes) if probes else 0.0
    return {
        "answered": len(answered),
        "failed": failed,
        "errors": dict(Counter(each.error for each in probes if each.error).most_common()),
        "p50_ms": quantile(answered, 0.50),
        "p99_ms": quantile(answered, 0.99),
        "longest_outage_ms": round(1000 * longest_outage(probes), 1),
        "available_percent": round(100 * share, 3),
        "away_seconds_a_year": round((1 - share) * SECONDS_A_YEAR),
    }


def longest_outage(probes: Iterable[Probe]) -> float:
    """Return the longest time in which no request was answered.

    An outage lasts from the start of the first failed request to the end of the next successful
    one.
    """
    longest, since = 0.0, None
    for probe in probes:
        if probe.error:
            since = probe.began if since is None else since
            longest = max(longest, probe.ended - since)
        elif since is not None:
            longest = max(longest, probe.ended - since)
            since = None
    return longest
