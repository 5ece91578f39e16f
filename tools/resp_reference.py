"""Rewrite the generated parts of docs/reference/resp.md from the door's own tables.

    python -m tools.resp_reference          rewrite the page
    python -m tools.resp_reference --check  only say whether it is up to date

A part stands between `<!-- begin NAME -->` and `<!-- end NAME -->`; people write the rest.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

from anel.doors.resp.command_table import BY_NAME
from anel.doors.resp.declarations.later import LATER

PAGE = Path(__file__).resolve().parents[1] / "docs/reference/resp.md"

SAID = re.compile(r"mget|mset|del|unlink|select|watch|eval(sha)?(_ro)?")
"""Commands whose differences the page's own words explain, under Keys and Bounds."""

PART = re.compile(r"(<!-- begin (\w+) -->\n).*?(<!-- end \2 -->)", re.DOTALL)


def commands() -> Iterator[str]:
    """List the commands that behave otherwise than in Redis, by how they differ."""
    names: dict[str, list[str]] = {}
    for command in BY_NAME.values():
        for each in (command, *command.subcommands):
            note = each.note
            if note and not SAID.fullmatch(each.name):
                shown = each.name.replace("|", " ").upper()
                names.setdefault(note, []).append(f"`{shown}`")
    for note, differing in names.items():
        yield f"- {' '.join(differing)}: {note}"


def later() -> Iterator[str]:
    """List the commands that are refused; the error says why."""
    names = sorted(name for each in LATER.values() for name in each.split())
    yield " ".join(f"`{name.upper()}`" for name in names)


def renewed(page: str) -> str:
    """Give the page with its generated parts as they should be."""
    parts = {"commands": commands, "later": later}

    def part(found: re.Match[str]) -> str:
        return found[1] + "".join(f"{line}\n" for line in parts[found[2]]()) + found[3]

    return PART.sub(part, page)


def main() -> int:
    """Rewrite the page, or check it; 1 when the check fails."""
    page = PAGE.read_text()
    fresh = renewed(page)
    if "--check" in sys.argv:
        return int(page != fresh)
    PAGE.write_text(fresh)
    return 0


if __name__ == "__main__":
    sys.exit(main())
