"""Takes backups while faults are injected. A backup may fail with a message, but not crash.

The backups that are kept are restored after the run, each into a new ring of one node. There
the workloads must find every write that was acknowledged before the backup began, and no
partial transaction (CORRECTNESS 28).
"""

import asyncio
import json
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from random import Random
from tempfile import mkdtemp
from typing import Any

from anel.chaos.links.link import Failed
from anel.chaos.ring import NewRing, Ring
from anel.chaos.storm import Say
from anel.chaos.workloads.workload import SERVED_WITHIN_S, Judgement, Span, Workload

PAUSE_S = (5.0, 40.0)  # Between two backups that are not kept.
EXTRA_TRIES = 10  # Attempts after the fault phase, to make up for backups that failed.
_ANEL = (sys.executable, "-c", "from anel.cli.main import main; main()")


class Backups:
    """The backups of one run.

    Args:
        wanted: How many backups to keep for `judge`; with 0, each is deleted at once.

    Attributes:
        failed: The error message of each backup that failed.
    """

    def __init__(self, data: Path, seed: int, wanted: int = 0) -> None:
        self._data = data
        self._random = Random(f"backups {seed}")
        self._wanted = wanted
        self._kept: dict[str, Span] = {}  # By folder.
        self._restored = self._pause_ms = 0
        self.taken = 0
        self.failed: list[str] = []
        self.judgement = Judgement()

    async def work(self, lasts_s: float) -> None:
        """Take backups for `lasts_s` seconds; even a short run takes one."""
        until = time.monotonic() + lasts_s
        if not self._wanted:
            pause_s = min(self._random.uniform(*PAUSE_S), lasts_s / 2)
            while time.monotonic() + pause_s < until:
                await asyncio.sleep(pause_s)
                await self._take()
                pause_s = self._random.uniform(*PAUSE_S)
            return
        extra = 0
        while (missing := self._wanted - self.taken) and extra < EXTRA_TRIES:
            left_s = until - time.monotonic()
            await asyncio.sleep(max(left_s, 0) / (missing + 1) * self._random.uniform(0.5, 1))
            before = self.taken
            await self._take()
            extra += left_s < 0 and self.taken == before
        if missing:
            self.judgement.complaints.append(f"only {self.taken} of {self._wanted} were taken")

    def facts(self) -> dict[str, Any]:
        """Return the backups' part of the JSON report."""
        return {
            "taken": self.taken,
            "failed": self.failed,
            "restored": self._restored,
            "pause_ms": self._pause_ms,
        }

    async def _take(self) -> None:
        target, began_ns = mkdtemp(prefix="chaos-backup-", dir=self._data), time.monotonic_ns()
        try:
            if await self._back_up(target) and self._wanted:
                self._kept[target] = Span(began_ns, time.monotonic_ns())
        finally:
            if target not in self._kept:
                shutil.rmtree(target)

    async def _back_up(self, target: str) -> bool:
        process = await asyncio.create_subprocess_exec(
            *(*_ANEL, "backup", "--data", str(self._data), "--to", target, "--json"),
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        try:
            answer, errors = await asyncio.wait_for(process.communicate(), SERVED_WITHIN_S)
        except TimeoutError:
            self.judgement.complaints.append(f"not finished after {SERVED_WITHIN_S:.0f} s")
            return False
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        said = (errors or answer).decode(errors="replace").strip()
        if process.returncode == 0:
            self.taken += 1
            for manifest in json.loads(answer)["nodes"].values():
                self._pause_ms = max(
                    self._pause_ms, manifest.get("instant", {}).get("pause_ms", 0)
                )
        elif process.returncode == 1 and "Traceback" not in said:
            self.failed.append(_last_line(said))
        elif process.returncode == 3 and not _lacks_bytes(json.loads(answer)):
            self.failed.append("it is not one instant, lacks copies, or could not be checked")
        else:
            self.judgement.complaints.append(
                f"exit code {process.returncode}: {_last_line(said)}"
            )
        return process.returncode == 0

    def judge(self, workloads: Sequence[Workload], new_ring: NewRing, say: Say) -> None:
        """Restore and check each kept backup; delete those that pass."""
        for number, (folder, span) in enumerate(self._kept.items(), 1):
            say(f"restoring backup {number} of {len(self._kept)}")
            with new_ring() as ring:
                complaints = _judge(ring, folder, span, workloads)
            self._restored += 1
            self.judgement.complaints += (f"{Path(folder).name}: {each}" for each in complaints)
            if not complaints:
                shutil.rmtree(folder)


def _judge(ring: Ring, folder: str, span: Span, workloads: Sequence[Workload]) -> list[str]:
    command = [*_ANEL, "restore", folder, "--data", str(ring.folder.path)]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    if ended.returncode:
        return [f"it cannot be restored: {_last_line((ended.stderr + ended.stdout).strip())}"]
    return asyncio.run(_audit(ring, span, workloads))


def _lacks_bytes(answer: dict[str, object]) -> bool:
    return any(answer[field] for field in ("lacks_parts_of", "damaged_files", "losses"))


async def _audit(ring: Ring, span: Span, workloads: Sequence[Workload]) -> list[str]:
    async def audit(workload: Workload) -> list[str]:
        site = workload.site._replace(doors=ring.addresses(workload.door))
        restored = workload.as_restored(site, span)
        if restored is None:
            return []
        try:
            await restored.audit()
        except Failed as failure:
            restored.complain(f"the restored ring could not be read: {failure.name}")
        finally:
            await restored.close()
        return [
            f"{workload.name}: {each}" for each in dict.fromkeys(restored.judgement.complaints)
        ]

    return [each for found in await asyncio.gather(*map(audit, workloads)) for each in found]


def _last_line(text: str) -> str:
    return text.rpartition("\n")[2]
