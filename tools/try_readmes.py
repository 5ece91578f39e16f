"""Run the commands of the READMEs and of the quick start, each page in a fresh clone.

The commands are read from the pages: the lines of `sh` blocks, those after a `$` in `console`
blocks, whole `python` blocks, and code in the text that begins with a program's name. Each must
exit with 0 unless a rule below says otherwise. All ports are shifted, so that no command reaches a
server of this machine. The README and the quick start are denied the programs of `UNCOMMON`.
"""

import argparse
import contextlib
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.request import urlopen

from tools.source import ROOT

TIMEOUT_S = 15 * 60  # For one command, with what it installs.
STOP_S = 30
POLL_S = 0.2
LINES_SHOWN = 30
ACTIVATE = ". .venv/bin/activate"
QUICK_START = "docs/quick-start.md"
EXAMPLES = "examples/README.md"
FIRST_PAGES = ("README.md", QUICK_START)
# A newcomer may have only git, make and Python.
UNCOMMON = re.compile(r"micromamba|uvx?|(redis|valkey)-.*|go|node|nodejs|np[mx]|curl|traefik")

BLOCK_OR_SPAN = re.compile(r"^```(\w*)\n(.*?)^```|`([^`\n]+)`", re.MULTILINE | re.DOTALL)
COMMAND = re.compile(
    r"(\.venv/bin/\S+|anel|aws|cqlsh|curl|ledger|make|pip|python3?|redis-cli|uvx) .+"
)
PORTS = (3002, 4566, 6379, 6380, 6381, 8500, 8501, 8502, 9042, 9043, 9044, 9092, 18444)
PORT = re.compile(rf"\b({'|'.join(map(str, PORTS))})\b")


class Rule(NamedTuple):
    """How the commands that match a pattern are run.

    Attributes:
        instead: A template for the command that is run; `{offset}` is that of the ports.
        ready: The command serves until it is stopped, and prints this once it does. If the
            pattern has a group, that is a URL, which must answer.
        stays: Later commands of the page need that server.
        exit_code: The one that is right.
    """

    instead: str = r"\g<0>"
    ready: str = ""
    stays: bool = False
    exit_code: int = 0


OPEN = r"is open: (http\S+)"
RULES = {
    # Servers.
    "make run": Rule("make run ARGS=--port-offset={offset}", "Ctrl-C here", stays=True),
    "anel seed": Rule("anel seed --listen 127.0.0.1:0", "seeding at"),
    "make example NAME=(cart|twissandra)": Rule(r"\g<0> ARGS=--port=0", OPEN),
    "make shop-up": Rule(ready=OPEN),
    r"\S+/ledger --peer .*": Rule(r"\g<0> --http 127.0.0.1:3002", "wallets: ", stays=True),
    # Placeholders.
    r"uvx --python 3.14 --from git\+URL anel up": Rule(
        'make .venv/.wheel && .venv/bin/uvx --python 3.14 --from "git+file://$PWD" '
        "anel up --data own --port-offset $(({offset} + 100))",
        "Ctrl-C here",
    ),
    "anel up": Rule(".venv/bin/anel up --help"),
    # Long runs, cut short.
    ".*/bench.py": Rule(r"\g<0> --blocks 100"),
    "make test": Rule(
        "make test PARALLEL= QUICK=tests/docs/test_repository.py PORTS=tests/clients/dynamodb/test_queries.py"
    ),
    "make browser": Rule("make browser ARGS='-k cart'"),
    "make shop": Rule("make shop ARGS=steps"),
    'make ledger ARGS="-m btcd"': Rule("make ledger ARGS='-m btcd -k refuses_the_same'"),
    "anel chaos --(minutes|exec) .*": Rule(r"\g<0> --minutes 0.2"),
    # An answer with an HTTP error is a failure; a planted bug that is found is none.
    "curl .*": Rule(r"\g<0> --fail-with-body"),
    "FORGETS_NUMBERS=1 .*": Rule(exit_code=1),
    # A name in the text, and no whole command.
    "anel chaos( --exec)?": Rule(".venv/bin/anel chaos --help"),
    "anel (set|get)": Rule(r".venv/bin/\g<0> --help"),
    "anel copy": Rule("make .venv/.runtime && .venv/bin/anel copy --help"),
}


def pages() -> list[str]:
    """List the pages, the README and the quick start last."""
    found = sorted(ROOT.glob("examples/*/README.md"))
    return [*(str(page.relative_to(ROOT)) for page in found), *FIRST_PAGES]


def commands(text: str, elsewhere: set[str]) -> list[str]:
    """Return a page's commands in order; of those in its text, only the ones not `elsewhere`."""
    found: list[str] = []
    for language, block, span in BLOCK_OR_SPAN.findall(text):
        if language == "python":
            found.append(f"python -c {shlex.quote(block)}")
        elif language == "sh":
            found += [re.sub(r"\s+# .*", "", line) for line in block.splitlines() if line]
        elif language == "console":
            found += re.findall(r"^\$ (.+)", block, re.MULTILINE)
        elif COMMAND.fullmatch(span) and span not in elsewhere and span not in found:
            found.append(span)
    return found


def plan() -> Iterator[tuple[str, list[str]]]:
    """Yield each page with its commands."""
    seen: set[str] = set()
    for page in pages():
        found = commands((ROOT / page).read_text("utf-8"), seen)
        if page == "README.md":
            # Its reader goes on to the examples, beside the ring that its first command has started.
            listed = commands((ROOT / EXAMPLES).read_text("utf-8"), set(found))
            found += [each for each in listed if each.startswith("make example ")]
        seen.update(found)
        yield page, found


def adapted(command: str, offset: int) -> tuple[str, Rule]:
    """Return a command as it is run, and its rule."""
    rule = Rule()
    for pattern, each in RULES.items():
        if match := re.fullmatch(pattern, command):
            command, rule = match.expand(each.instead), each
            break
    command = PORT.sub(lambda port: str(int(port[0]) + offset), command)
    return command.replace("{offset}", str(offset)), rule


def bare_path(path: str, folder: Path) -> str:
    """Fill a new folder with links to the common programs of a path, and return it as a path."""
    folder.mkdir()
    for each in map(Path, path.split(os.pathsep)):
        for program in each.glob("*"):
            link = folder / program.name
            if not (UNCOMMON.fullmatch(program.name) or link.is_symlink()):
                link.symlink_to(program)
    return str(folder)


class Terminal:
    """A reader's shell in a fresh clone; its servers end when `stack` closes."""

    def __init__(
        self, folder: Path, offset: int, stack: contextlib.ExitStack, *, is_bare: bool
    ) -> None:
        self._clone = folder / "anel"
        self._logs = folder
        self._offset = offset
        self._stack = stack
        self._prefix = ""
        subprocess.run(["git", "clone", "--quiet", ROOT, self._clone], check=True)
        # Neither this checkout's environment nor the make that runs this tool may help.
        own = re.compile("ANEL_|AWS_(?!EC2)|MAKE|MFLAGS|ARGS|PYTHONPATH|VIRTUAL_ENV")
        self._variables = {
            name: text for name, text in os.environ.items() if not own.match(name)
        }
        path = (each for each in os.get_exec_path() if not Path(each).is_relative_to(ROOT))
        self._variables["PATH"] = os.pathsep.join(path)
        if is_bare:
            self._variables["PATH"] = bare_path(self._variables["PATH"], folder / "bin")

    def run(self, command: str) -> str:
        """Run a command; return what is wrong, or an empty string."""
        line, rule = adapted(command, self._offset)
        with tempfile.NamedTemporaryFile(dir=self._logs, delete=False) as output:
            log = Path(output.name)
            process = subprocess.Popen(
                ["sh", "-c", self._prefix + line],
                cwd=self._clone,
                env=self._variables,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self._stack.callback(stop, process)
        wrong = judge(process, rule, log)
        if not rule.stays:
            stop(process)
        if ACTIVATE in command:
            self._prefix = f"{ACTIVATE} && "
        last = log.read_text(errors="replace").splitlines()[-LINES_SHOWN:]
        return "\n    ".join([f"{wrong}: {line}", *last]) if wrong else ""


def judge(process: subprocess.Popen[bytes], rule: Rule, log: Path) -> str:
    """Wait until a command has ended, or serves; return what is wrong, or an empty string."""
    deadline = time.monotonic() + TIMEOUT_S
    while process.poll() is None:
        if rule.ready and is_serving(rule.ready, log.read_text(errors="replace")):
            return ""
        if time.monotonic() > deadline:
            return f"not done after {TIMEOUT_S} s"
        time.sleep(POLL_S)
    is_right = not rule.ready and process.returncode == rule.exit_code
    return "" if is_right else f"ended with exit code {process.returncode}"


def is_serving(ready: str, output: str) -> bool:
    """Return whether a server has said that it is ready, and its page, if any, answers."""
    said = re.search(ready, output)
    if said is None or not said.groups():
        return said is not None
    with contextlib.suppress(OSError), urlopen(said[1], timeout=STOP_S):
        return True
    return False


def stop(process: subprocess.Popen[bytes]) -> None:
    """Press Ctrl-C, wait for all that the command has started, and kill what is left."""
    if process.poll() is not None:
        return
    deadline = time.monotonic() + STOP_S
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGINT)
        while time.monotonic() < deadline:
            process.poll()
            os.killpg(process.pid, 0)
            time.sleep(POLL_S)
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def main() -> int:
    """Try the pages; return 1 if a command failed."""
    parser = argparse.ArgumentParser(prog="python -m tools.try_readmes", description=__doc__)
    parser.add_argument("pages", nargs="*", metavar="PAGE", help="default: all of them")
    parser.add_argument("--port-offset", type=int, default=10_000, help="default: 10000")
    options = parser.parse_args()
    if unknown := set(options.pages) - set(pages()):
        parser.error(f"no page {min(unknown)}: use {', '.join(pages())}")
    for port in (each + options.port_offset for each in PORTS):
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError as error:
            parser.error(f"port {port}: {error.strerror}; use another --port-offset")
    # Commands must hear Ctrl-C even if this tool was started in the background, which ignores it.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    failures = 0
    for page, found in plan():
        if options.pages and page not in options.pages:
            continue
        print(page, flush=True)
        with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
            terminal = Terminal(
                Path(folder), options.port_offset, stack, is_bare=page in FIRST_PAGES
            )
            for command in found:
                started = time.monotonic()
                wrong = terminal.run(command)
                took = f"{time.monotonic() - started:4.0f} s"
                print(f"  {'FAILED' if wrong else 'ok':6} {took}  {command.splitlines()[0]}")
                print(f"    {wrong}\n" if wrong else "", end="", flush=True)
                failures += bool(wrong)
    print(f"{failures} commands failed" if failures else "Every command works.")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
