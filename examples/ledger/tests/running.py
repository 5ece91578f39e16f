"""A ledger as a process of its own."""

import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from urllib.request import urlopen

TIMEOUT_S = 120


class RunningLedger:
    """Started as users start it; `url` answers wallets, `p2p` other nodes."""

    def __init__(self, folder: Path, arguments: Sequence[str]) -> None:
        command = [sys.executable, "-m", "ledger", "--http", "127.0.0.1:0", *arguments]
        self._log = (folder / "ledger.log").open("ab")
        self._process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=self._log, text=True
        )
        self.pid = self._process.pid
        assert self._process.stdout is not None
        words = self._process.stdout.readline().split()
        assert words[:1] == ["wallets:"], "the ledger has not started: see ledger.log"
        self.url, self.p2p = words[1], words[3]

    def get(self, path: str) -> str:
        """Ask as a wallet does."""
        with urlopen(self.url + path, timeout=TIMEOUT_S) as answer:
            text: str = answer.read().decode()
        return text

    def kill(self) -> None:
        """End it as a power cut would."""
        self._process.kill()
        self._process.wait()
        self._log.close()


def wait(holds, seconds: float = TIMEOUT_S) -> None:
    """Wait until something holds."""
    ends = time.monotonic() + seconds
    while not holds():
        assert time.monotonic() < ends, "it took too long"
        time.sleep(0.05)
