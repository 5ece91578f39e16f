"""What the examples that tell a story share: a ring of processes, its commands, and checks."""

import json
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import fill, indent
from typing import Any

ANEL = str(Path(sys.executable).with_name("anel"))
_WIDTH = 100


def say(text: str) -> None:
    """Print a paragraph of the story."""
    print(f"\n{fill(text, _WIDTH)}", flush=True)


def expect(found: object, wanted: object) -> None:
    """End the example with an error unless it has found what its story says."""
    if found != wanted:
        sys.exit(f"The example has failed: it expected {wanted!r}, and found {found!r}.")


def anel(*words: str) -> str:
    """Run a command as a person would, print it with its output, and return that output."""
    ended = subprocess.run(
        [ANEL, *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    _show(words, ended.stdout)
    expect(ended.returncode, 0)
    return ended.stdout.strip()


def result_of(*words: str) -> str:
    """Run a command, which is shown only if it fails, and return its result for parsing.

    That leaves out standard error, where a command on a slow machine reports its progress.
    """
    ended = subprocess.run([ANEL, *words], capture_output=True, text=True, check=False)
    if ended.returncode:
        _show(words, ended.stdout + ended.stderr)
    expect(ended.returncode, 0)
    return ended.stdout


def _show(words: tuple[str, ...], output: str) -> None:
    typed = words[: words.index("--data")] if "--data" in words else words
    print(indent(f"$ anel {shlex.join(typed)}\n{output}", "    "), end="", flush=True)


class Ring:
    """A running `anel up`.

    Attributes:
        nodes: The addresses of each node, by port: `resp`, `http`, `aws` and so on.
    """

    def __init__(self, data: str, nodes: list[dict[str, Any]]) -> None:
        self.data, self.nodes = data, nodes

    def anel(self, *words: str) -> str:
        """Run and show a command on this ring."""
        return anel(*words, "--data", self.data)

    def json(self, *words: str) -> Any:
        """Run a command on this ring without showing it, and return its JSON."""
        return json.loads(result_of(*words, "--json", "--data", self.data))


@contextmanager
def ring(*options: str) -> Iterator[Ring]:
    """Run `anel up` on free ports and in a temporary folder, which is deleted at the end."""
    with TemporaryDirectory(prefix="anel-example-") as folder:
        data = os.path.join(folder, "data")
        command = [ANEL, "up", "--data", data, "--json", *options]
        log = Path(folder, "up.log")
        with (
            log.open("w") as events,
            subprocess.Popen(command, stdout=subprocess.PIPE, stderr=events, text=True) as up,
        ):
            try:
                assert up.stdout is not None
                if not (started := up.stdout.readline()):
                    sys.exit(f"The ring did not start:\n{log.read_text()}")
                yield Ring(data, json.loads(started)["nodes"])
            finally:
                up.terminate()
                up.wait()  # After Ctrl-C, `Popen` itself would wait only a quarter of a second.
