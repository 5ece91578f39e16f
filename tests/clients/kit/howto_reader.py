"""Reads the examples of a how-to, and runs them against servers that the test has started."""

import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from textwrap import dedent

from anel.registry import base_ports
from anel.testing.free_ports import HOST, FreePorts
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, own_offset
from tests.process.kit.up_process import UpProcess, environment
from tests.process.kit.waiting import HANG_SECONDS
from tools.source import ROOT
from tools.try_readmes import BLOCK_OR_SPAN, stop

PAGES = {
    path.stem: path.read_text("utf-8")
    for pattern in ("howto/*.md", "testing/*.md", "design/add-a-door.md")
    for path in sorted((ROOT / "docs").glob(pattern))
    if path.stem not in {"README", "faults", "fixtures"}  # An index, and two references.
}
NODES_MAX = 8  # That a page's ring reaches.

INDENTED = r"(?<=\n\n)((?: {4}[^\n]*\n)+)"
CODE = re.compile(f"{BLOCK_OR_SPAN.pattern}|{INDENTED}", BLOCK_OR_SPAN.flags)
PROGRAMS = (
    "anel|aria2c|aws|celery|cqlsh|curl|git|kcat|kubectl|make|pip|podman|pytest|python3?"
    "|redis-cli|rsync|systemctl|traefik|ulimit"
)
COMMAND = re.compile(rf"(\w+=\S+ )?({PROGRAMS}) (?!=).+")
NAME = re.compile(r"anel [a-z][a-z-]*( [a-z]+| --exec| --merge)?")  # As a sentence names it.
PROMPTED = re.compile(r"^(?:\$|cqlsh>) (.+)", re.MULTILINE)

DEFAULT_PORTS = {base + k for base in base_ports().values() for k in range(NODES_MAX)}
ADDRESS = re.compile(
    r"(?:://|\b(?=\d+\.\d+\.\d+\.\d|localhost))([\w.-]+)(?:(?::|\", | )(\d+))?"
)
UNSHIFTED = re.compile(
    rf"\b({'|'.join(map(str, DEFAULT_PORTS))})\b|\.example\b|elsewhere:|=:\d"
    r"|(?<![\w/])cqlsh (?!127)|redis-cli (?!-p )|Redis\((?!\"127)|Cluster\(\)"
)


def examples(text: str) -> Iterator[tuple[str, str]]:
    """Yield the language and the code of a page's examples; a shell's come line by line."""
    for language, fenced, span, indented in CODE.findall(text):
        block = fenced or dedent(indented)
        if COMMAND.fullmatch(span) and not NAME.fullmatch(span):
            yield "sh", span
        elif language == "sh" and not re.search(r"^ |<<", block, re.MULTILINE):
            yield from (
                ("sh", line.partition("  # ")[0].strip()) for line in block.splitlines()
            )
        elif prompted := PROMPTED.findall(block):
            yield from (("sh", line.partition("  # ")[0].strip()) for line in prompted)
        elif block:
            yield language, block


def foreign_addresses(code: str, own_ports: set[int]) -> list[str]:
    """Return what could lead the code to a server that is not the test's own."""
    named = [
        found[0]
        for found in ADDRESS.finditer(code)
        if found[1] != HOST or int(found[2] or 0) not in own_ports
    ]
    return named + [found[0] for found in UNSHIFTED.finditer(code)]


class Reader:
    """A reader of one page, with a shell beside a ring. `left` has the examples not yet run."""

    def __init__(
        self,
        found: dict[str, str],
        shared: UpProcess,
        folder: Path,
        stack: contextlib.ExitStack,
    ) -> None:
        self.left = list(found)
        self.ring = shared
        self.stack = stack
        self.own_ports: set[int] = set()
        self.variables = environment() | LONG_NODE_TIMEOUTS
        self.variables["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        self._languages = found
        self._scratch = folder
        self._exports = ""

    @property
    def folder(self) -> Path:
        """The shell's folder. It holds the ring's `data`, so `anel` never tries port 8500."""
        return self.ring.data.parent

    def take(self, start: str, instead: dict[str, str] | None = None) -> str:
        """Return the next example that begins with `start`, with its placeholders filled."""
        code = next((each for each in self.left if each.startswith(start)), None)
        assert code is not None, f"no example begins with {start!r}"
        self.left.remove(code)
        language = self._languages[code]
        for old, new in (instead or {}).items():
            assert old in code, f"{old!r} is not in {code!r}"
            code = code.replace(old, new)
        if language == "python":
            return code
        return re.sub(r"^(CREATE .*)\s*", r'cqlsh 127.0.0.1 9042 -e "\1"', code)

    def run(self, start: str, instead: dict[str, str] | None = None, *, exits: int = 0) -> str:
        """Run the next example that begins with `start`, and return its output."""
        language = next((self._languages[c] for c in self.left if c.startswith(start)), "")
        code = self.take(start, instead)
        if language == "python":
            self.write("example.py", code)
            code = "python example.py"
        return self.shell(code, exits=exits)

    def run_all(self, start: str = "") -> str:
        """Run all remaining examples that begin with `start`, in order."""
        return "".join(self.run(code) for code in self.left.copy() if code.startswith(start))

    def up(
        self,
        command: str,
        files: dict[str, str] | None = None,
        variables: dict[str, str] | None = None,
    ) -> None:
        """Move to a new folder with these files, and run an `anel up` there."""
        folder = Path(tempfile.mkdtemp(dir=self._scratch))
        for name, text in (files or {}).items():
            (folder / name).write_text(text)
        options = [*command.split()[2:], "--port-offset", own_offset(NODES_MAX)]
        with contextlib.chdir(folder):
            up = UpProcess(
                folder / "data", *options, variables=LONG_NODE_TIMEOUTS | (variables or {})
            )
        self.ring = self.stack.enter_context(up)

    def free_port(self) -> int:
        """Reserve a port for a server that an example starts."""
        port = self.stack.enter_context(contextlib.closing(FreePorts())).take()
        self.own_ports.add(port)
        return port

    def shifted(self, code: str) -> str:
        """Replace the default ports with the ring's; fail if any other address is left."""
        ports = {
            base + node["node"]: int(node[door].rpartition(":")[2])
            for node in self.ring.ring()["nodes"]
            for door, base in base_ports().items()
            if node.get(door)
        }
        code = re.sub(r"\bredis-cli (?!-p )", "redis-cli -p 6379 ", code)
        code = re.sub(r"\b\d{4}\b", lambda n: str(ports.get(int(n[0]), n[0])), code)
        foreign = foreign_addresses(code, self.own_ports | set(ports.values()))
        assert not foreign, f"{foreign} in {code}"
        return code

    def write(self, name: str, code: str) -> None:
        """Save a file, with its ports shifted."""
        (self.folder / name).write_text(self.shifted(code))

    def start(self, command: str) -> tuple[subprocess.Popen[bytes], Path]:
        """Start a command, which ends with the page at the latest; return it and its log."""
        aws = self.ring.ring()["nodes"][0].get("aws") or f"{HOST}:{self.free_port()}"
        variables = {n: text for n, text in self.variables.items() if not n.startswith("AWS_")}
        variables |= {
            "HOME": str(self._scratch),
            "AWS_ENDPOINT_URL": f"http://{aws}",
            "AWS_ACCESS_KEY_ID": "any",
            "AWS_SECRET_ACCESS_KEY": "any",
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        line = self._exports + self.shifted(command)
        line = re.sub(r"\bcqlsh ", "cqlsh --connect-timeout=60 --request-timeout=60 ", line)
        if command.startswith("export "):
            self._exports = f"{line}\n"
        with tempfile.NamedTemporaryFile(dir=self._scratch, delete=False) as log:
            process = subprocess.Popen(
                ["bash", "-eo", "pipefail", "-c", line],
                cwd=self.folder,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.stack.callback(terminate, process)
        return process, Path(log.name)

    def shell(self, command: str, *, exits: int | None = 0) -> str:
        """Run a command to its end, check its exit code unless None, and return its output."""
        process, log = self.start(command)
        code = process.wait(HANG_SECONDS)
        assert exits in (None, code), f"exit code {code}: {command}\n{log.read_text()}"
        return log.read_text()


def terminate(process: subprocess.Popen[bytes]) -> None:
    """End a command. SIGTERM comes first, since a test run in the background ignores Ctrl-C."""
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGTERM)
        stop(process)
