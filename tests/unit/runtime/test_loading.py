"""Modules are imported while the loop goes on."""

import asyncio
import sys
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from anel.runtime.threads import load

SLOW = "from turns_for_load import turned; DONE = turned.wait(10)"


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.syspath_prepend(str(tmp_path))
    return tmp_path


def test_the_loop_goes_on_meanwhile(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    turned = threading.Event()
    monkeypatch.setitem(sys.modules, "turns_for_load", SimpleNamespace(turned=turned))
    (folder / "slow_for_load.py").write_text(SLOW)

    async def main() -> None:
        loading = asyncio.create_task(load(asyncio.get_running_loop(), ["slow_for_load"]))
        await asyncio.sleep(0)  # It begins; what it imports ends once the loop has come round.
        turned.set()
        await loading

    asyncio.run(main())
    assert sys.modules["slow_for_load"].DONE


def test_what_cannot_be_imported_is_told(folder: Path) -> None:
    (folder / "broken_for_load.py").write_text("1 / 0")

    async def main(module: str) -> None:
        await load(asyncio.get_running_loop(), [module])

    with pytest.raises(ZeroDivisionError):
        asyncio.run(main("broken_for_load"))
    with pytest.raises(ModuleNotFoundError):
        asyncio.run(main("not_there_for_load"))


def test_what_is_there_needs_no_thread() -> None:
    async def main() -> None:
        await load(asyncio.get_running_loop(), ["sys", "asyncio"])

    asyncio.run(main())
