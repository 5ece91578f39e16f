"""Run the tests that must pass on a developer's machine: `python -m tools.systems WHERE`.

    here     on this system, as the workflow does on macOS and Windows
    macos    on Linux, with the facilities that macOS lacks taken away
    wine     with the Windows Python that `tools/install_windows.sh` has installed

Further arguments go to pytest; if one of them names a test, only those tests run.
"""

import ctypes
import os
import subprocess
import sys

from tools.source import ROOT

TESTS = (
    "tests/unit/system",
    "tests/unit/client",
    "tests/unit/runtime/in_process",
    "tests/unit/testing",
    "tests/unit/storage",
    "tests/unit/backup",
    "tests/unit/doors/kit/objects",
    "tests/unit/doors/kit/test_object_rows.py",
    "tests/conformance",
    "tests/process/systems",
    "tests/process/testing",
    "tests/clients/dynamodb/test_fixture.py",
    "tests/clients/kafka/test_fixture.py",
    "tests/clients/redis/test_lua_scripts.py",
    "tests/clients/redis/test_redis_functions.py",
    "tests/clients/s3/test_multipart.py",
    "tests/clients/s3/test_objects.py",
    "tests/clients/sqs/test_functions.py",
)
WINDOWS = ROOT / ".venv/windows"
ADDR_NO_RANDOMIZE = 0x40000
WINE = {
    "WINEPREFIX": str(WINDOWS / "prefix"),
    "WINEDEBUG": "-all",
    # No installers and no debugger. With Wine's own C++ library, opening a second RocksDB stalls.
    "WINEDLLOVERRIDES": "mscoree,mshtml,winedbg.exe=;msvcp140=n",
}


def as_on_macos() -> dict[str, str]:
    """Return an environment in which every Python imitates macOS."""
    folders = (ROOT / "tests/process/systems/macos", ROOT / "src")
    return os.environ | {"PYTHONPATH": os.pathsep.join(map(str, folders))}


def fix_address_layout() -> None:
    """Turn off the randomisation of addresses in the programs that this process starts.

    Debian's Wine has no preloader to reserve the addresses that Windows needs. Now and then Linux
    puts a new process's heap there, and `CreateProcess` fails with error 1359.
    """
    if ctypes.CDLL(None).personality(ADDR_NO_RANDOMIZE) == -1:
        print("Addresses stay random here, so Wine may fail to start a process now and then.")


def run_in_wine(arguments: list[str]) -> int:
    """Run the Windows Python, and stop the Wine server of its prefix afterwards."""
    fix_address_layout()
    variables = os.environ | WINE
    # Without cached bytecode, each process that a test starts compiles for many seconds.
    variables.pop("PYTHONDONTWRITEBYTECODE", None)
    command = ["wine", str(WINDOWS / "venv/Scripts/python.exe"), "-u", *arguments]
    # Under Wine, Python fails to write to a redirected file, so its output passes through here.
    with subprocess.Popen(
        command,
        cwd=ROOT,
        env=variables,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ) as wine:
        assert wine.stdout is not None
        try:
            while printed := os.read(wine.stdout.fileno(), 1 << 16):
                os.write(sys.stdout.fileno(), printed)
            return wine.wait()
        finally:
            subprocess.run(["wineserver", "--kill"], env=variables, check=False)


def main(where: str = "", *options: str) -> int:
    tests = () if any(each.startswith("tests/") for each in options) else TESTS
    # Without src on the path, the installed package is tested.
    arguments = ["-m", "pytest", "-q", "-rfEs", "-o", "pythonpath=.", *tests, *options]
    if where == "wine":
        return run_in_wine(arguments)
    if where not in ("here", "macos"):
        sys.exit(__doc__)
    variables = as_on_macos() if where == "macos" else None
    return subprocess.call([sys.executable, *arguments], cwd=ROOT, env=variables)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
