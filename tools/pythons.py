"""Run the tests named on the oldest and the newest Python of this machine, other than .venv's.

The environment of Python 3.x is `.venv-3.x`; it holds the same pins as `.venv` and sees the
checkout through PYTHONPATH, so it is filled once and then only read. Versions from
3.11 to 3.14 count; a newer one is nobody's promise yet. With `--short`, only the first is tried.
"""

import hashlib
import os
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TESTED = ("3.11", "3.12", "3.13", "3.14")
PINS = tuple(f"requirements/{name}.txt" for name in ("runtime", "tools", "lab", "test"))
PAUSES_S = (10, 60)  # Before an index that failed is asked again.


def installed() -> dict[str, str]:
    """Return the path of each supported Python on this machine, by version."""
    found = subprocess.run(
        ["sh", "tools/find_python.sh"], cwd=ROOT, check=True, capture_output=True, text=True
    ).stdout
    pairs = [line.split(" ", 1) for line in found.splitlines()]
    return {version: path for version, path in pairs if version in TESTED}


def to_try(versions: Iterable[str], own: str) -> list[str]:
    """Choose the oldest and the newest version; what passes on both passes between them."""
    ordered = sorted({*versions, own})
    return sorted({ordered[0], ordered[-1]} - {own})


def environment(version: str, path: str) -> Path:
    """Make or find the environment of one Python and return its interpreter."""
    folder = ROOT / f".venv-{version}"
    pins = hashlib.sha256(b"".join((ROOT / pin).read_bytes() for pin in PINS)).hexdigest()
    stamp = folder / ".pins"
    python = folder / "bin" / "python"
    if not (stamp.exists() and stamp.read_text() == pins):
        subprocess.run([path, "-m", "venv", folder], check=True)
        install = [
            str(python),
            "-m",
            "pip",
            "install",
            "--quiet",
            "--no-compile",  # The tests import only a small part of what is installed.
            "--disable-pip-version-check",
        ]
        command = [*install, "-r", str(ROOT / PINS[-1])]
        for pause_s in PAUSES_S:
            if subprocess.run(command, check=False).returncode == 0:
                break
            time.sleep(pause_s)
        else:
            subprocess.run(command, check=True)
        stamp.write_text(pins)
    return python


def main(arguments: list[str]) -> int:
    """Test on each; return 1 if any failed."""
    own = f"{sys.version_info.major}.{sys.version_info.minor}"
    found = installed()
    chosen = to_try(found, own)[: 1 if "--short" in arguments else None]
    missing = [version for version in TESTED if version != own and version not in found]
    print(f"Python {own} is .venv's; also tried: {', '.join(chosen) or 'none'};", end=" ")
    print(f"not here: {', '.join(missing) or 'none'}", flush=True)
    failed = []
    for version in chosen:
        path = found[version]
        print(f"-- Python {version}: {path}", flush=True)
        python = environment(version, path)
        # Not by pytest's own setting: the processes that tests start must see it too.
        sources = os.pathsep.join((str(ROOT / "src"), str(ROOT)))
        env = {**os.environ, "PYTHONPATH": sources}
        env.pop("PYTHONDONTWRITEBYTECODE", None)  # Each version has cache files of its own.
        command = [
            str(python),
            "-m",
            "pytest",
            "-q",
            "-rs",
            "-p",
            "no:cacheprovider",
            "--hypothesis-profile=few",
            *arguments,
        ]
        if subprocess.run(command, cwd=ROOT, env=env, check=False).returncode != 0:
            failed.append(version)
    if failed:
        print(f"failed on Python {', '.join(failed)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
