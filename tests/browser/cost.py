"""Measure what one open page of the console costs the nodes of an otherwise idle ring.

python -m tests.browser.cost [SECONDS]
"""

import shutil
import sys
import tempfile
import time
from pathlib import Path

from playwright.sync_api import sync_playwright

from tests.browser.conftest import ARGS
from tests.browser.sample_ring import sample_ring

PAGES = ("", "overview", "ring", "faults", "requests")


def cpu_seconds(pid: int) -> float:
    threads = Path(f"/proc/{pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def main(seconds: float) -> None:
    with (
        tempfile.TemporaryDirectory() as data,
        sample_ring(Path(data)) as ring,
        sync_playwright() as playwright,
        playwright.chromium.launch(
            executable_path=shutil.which("chromium"), args=ARGS
        ) as browser,
    ):
        page, pids = browser.new_page(), [ring.up.pid(node) for node in range(3)]
        print("% of a core  node 0 (serves)  node 1  node 2")
        for name in PAGES:
            page.goto(f"{ring.url}#/{name}" if name else "about:blank")
            page.wait_for_timeout(3_000)
            started, before = time.monotonic(), [cpu_seconds(pid) for pid in pids]
            page.wait_for_timeout(seconds * 1000)
            took = time.monotonic() - started
            own, *others = (
                100 * (cpu_seconds(pid) - was) / took
                for pid, was in zip(pids, before, strict=True)
            )
            print(f"{name or 'no page':11}  {own:15.2f}", *(f"{each:7.2f}" for each in others))


if __name__ == "__main__":
    main(float(sys.argv[1]) if sys.argv[1:] else 30)
