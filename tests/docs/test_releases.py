"""Under test: pages and sources describe today's product, and name no earlier release."""

import re
import subprocess
from pathlib import Path

import pytest

from anel import __version__
from anel.internode.releases import release_of

ROOT = Path(__file__).resolve().parents[2]
SUFFIXES = (".md", ".py", ".js", ".toml", ".yaml", ".yml", ".tpl", ".sh", "Makefile")
# Tests and benchmarks run earlier releases and open their data, so they must name them.
EXEMPT = ("CHANGELOG.md", "docs/howto/upgrade.md", "tests/", "bench/")
CAPTION = re.compile(r"Measured [^.\n]*release \S+")

_GAP = r"[\s#]+"  # A sentence may go on in the next line of a comment.
_BEFORE = (
    "releases?|Anel|before|since|until|predates|runs|(?:nodes?|rings?|stores?|backups?) of"
)
_UNIT = r"\s*(?:%|(?:[mµun]?s|seconds?|[KMG]i?B)\b)"
NUMBERED = re.compile(rf"\b(?:{_BEFORE}){_GAP}(\d+\.\d+)\b(?!{_UNIT})", re.IGNORECASE)
UNNUMBERED = re.compile(rf"\bearlier{_GAP}releases?\b", re.IGNORECASE)


def mentions(text: str) -> list[int]:
    """List the numbers of the lines in which a text names an earlier release."""
    text = CAPTION.sub("", text)
    present = release_of(__version__)
    found = [each for each in NUMBERED.finditer(text) if (0, 0) < release_of(each[1]) < present]
    found += UNNUMBERED.finditer(text)
    return sorted(text.count("\n", 0, match.start()) + 1 for match in found)


def test_no_page_and_no_source_names_an_earlier_release() -> None:
    listed = subprocess.run(
        ["git", "ls-files"], cwd=ROOT, capture_output=True, text=True, check=True
    )
    found = []
    for name in listed.stdout.splitlines():
        if name.endswith(SUFFIXES) and not name.startswith(EXEMPT):
            found += [f"{name}:{line}" for line in mentions((ROOT / name).read_text())]
    assert not found, "name the stored form instead of a release:\n" + "\n".join(found)


@pytest.mark.parametrize(
    "text",
    [
        "Release 0.8 recorded too low a format.",
        "# A ring that began before\n# 0.10 keeps its default.",
        "A node of 0.12 neither waits nor refuses.",
        "Earlier releases look for these words.",
    ],
)
def test_a_planted_mention_is_found(text: str) -> None:
    assert mentions(f"A first line.\n{text}") == [2]


@pytest.mark.parametrize(
    "text",
    [
        f"This is release {__version__}.",
        "Measured on release 0.13, with CPython 3.13.",
        "The reply comes before 0.5 s have passed, also with aiokafka 0.10.",
        "A manifest of format 2 has no digests.",
    ],
)
def test_other_numbers_and_captions_are_no_mentions(text: str) -> None:
    assert mentions(text) == []
