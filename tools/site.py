"""Builds the manual as a searchable site in build/site/html, with Zensical.

The pages are written to be read in the repository, so they are first copied and adapted, and
some are generated. The navigation follows the tables and lists of the index pages. Links to other
files lead to the address in `ANEL_SOURCE_URL`, such as https://github.com/OWNER/anel/blob/main;
without it they become plain text. A broken link fails the build.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from markdown_it import MarkdownIt

from tests.guarantees import page as guarantees
from tools.lab_pages import lab_pages
from tools.node_reference import REFERENCE, metrics_page
from tools.source import ROOT

CODE_OR_LINK = re.compile(
    r"```.*?```|`[^`\n]*`|!?\[((?:`[^`\n]*`|[^\[\]`])*)\]\(([^)\s]+)\)", re.DOTALL
)
HEADING_OR_ROW = re.compile(r"^##+ (.+)|^[|-] \[([^]]+)\]\(([^)#:]+)\)", re.MULTILINE)
INDEXES = {
    "Manual": "README.md",
    "Test tools": "testing/README.md",
    "Design": "design/README.md",
    "Course": "course/README.md",
}
OUTSIDE_DOCS = {
    "CHANGELOG.md": "changelog.md",
    "CONTRIBUTING.md": "design/contributing.md",
    "SECURITY.md": "security-policy.md",
    "bench/README.md": "benchmarks.md",
    "examples/README.md": "examples.md",
}
SETTINGS = {
    "site_name": "Anel",
    "docs_dir": "pages",
    "site_dir": "html",
    "theme": {
        "font": False,  # The site loads nothing from other hosts.
        "features": ["navigation.tabs", "navigation.indexes", "content.code.copy"],
    },
    "markdown_extensions": [
        "tables",
        "sane_lists",
        "pymdownx.superfences",
        {
            "toc": {
                "permalink": True,
                "slugify": {"object": "pymdownx.slugs.slugify", "kwds": {"case": "lower"}},
            }
        },
    ],
}

Navigation = list["str | dict[str, str | Navigation]"]


def places_of(root: Path) -> dict[Path, str]:
    """Return the path in the site of each file that it has."""
    docs = root / "docs"
    files = filter(Path.is_file, docs.rglob("*"))
    places = {file: file.relative_to(docs).as_posix() for file in files}
    return places | {root / file: place for file, place in OUTSIDE_DOCS.items()}


def relinked(page: Path, markdown: str, places: dict[Path, str], root: Path) -> str:
    """Return a page's text with the links that it needs in the site."""

    def replace(found: re.Match[str]) -> str:
        text, link = found.groups()
        if not link or re.match(r"#|\w+:", link):
            return found[0]
        path, mark, anchor = link.partition("#")
        target = (page.parent / path).resolve()
        if target not in places and not target.exists():
            raise SystemExit(f"{page.relative_to(root)}: the link {link} is broken")
        if target in places:
            path = os.path.relpath(places[target], Path(places[page]).parent)
        elif source := os.environ.get("ANEL_SOURCE_URL"):
            path = f"{source}/{target.relative_to(root)}"
        else:
            return text
        return f"{found[0].removesuffix(f'({link})')}({path}{mark}{anchor})"

    return CODE_OR_LINK.sub(replace, markdown)


def respaced(text: str) -> str:
    """Add the blank lines and the four-space indents that Python-Markdown needs."""
    lines = text.splitlines()
    for block in reversed(MarkdownIt().enable("table").parse(text)):
        first, end = block.map or (0, 0)
        if block.type == "list_item_open":
            lacking = " " * (3 - len(block.info + block.markup))
            lines[first + 1 : end] = [it and lacking + it for it in lines[first + 1 : end]]
        elif block.type == "table_open":  # Python-Markdown would show this backslash.
            for at in range(first, end):
                lines[at] = re.sub(r"`[^`]*`", lambda it: it[0].replace(r"\|", "|"), lines[at])
        if end and block.level == 0:
            lines[first] = "\n" + lines[first]
    return "\n".join(lines)


def navigation(pages: Path) -> Navigation:
    """Return a tab for each index page, with a section for each of its tables or lists."""
    tabs: Navigation = []
    listed = set(INDEXES.values())
    for tab, index in INDEXES.items():
        sections: dict[str, Navigation] = {"": [index]}
        section = ""
        for heading, title, link in HEADING_OR_ROW.findall((pages / index).read_text("utf-8")):
            if heading:
                section = heading
            elif (place := os.path.normpath(Path(index).parent / link)) not in listed:
                listed.add(place)
                sections.setdefault(section, []).append({title: place})
        tabs.append({tab: [*sections.pop(""), *({name: it} for name, it in sections.items())]})
    return tabs


def generated_pages() -> dict[Path, str]:
    """Return the pages that the repository lacks, or has only in short."""
    return lab_pages() | {
        REFERENCE / "metrics.md": metrics_page(),
        guarantees.PAGE: guarantees.render(guarantees.SECTIONS, with_tested=True),
    }


def build(root: Path, folder: Path, generated: dict[Path, str]) -> int:
    """Build a checkout's site into `folder/html`, and return the generator's exit code.

    `generated` has pages by their paths below `docs`, which add to the files there or replace them.
    """
    if folder.exists():
        shutil.rmtree(folder)
    places, pages = places_of(root), folder / "pages"
    places |= {file: file.relative_to(root / "docs").as_posix() for file in generated}
    for file, place in places.items():
        (pages / place).parent.mkdir(parents=True, exist_ok=True)
        if file.suffix != ".md":
            shutil.copyfile(file, pages / place)
            continue
        markdown = generated.get(file) or file.read_text("utf-8")
        text = respaced(relinked(file, markdown, places, root))
        (pages / place).write_text(text, "utf-8")
    (folder / "mkdocs.yml").write_text(json.dumps(SETTINGS | {"nav": navigation(pages)}))
    return subprocess.call([sys.executable, "-m", "zensical", "build", "--strict"], cwd=folder)


if __name__ == "__main__":
    if code := build(ROOT, ROOT / "build/site", generated_pages()):
        sys.exit(code)
    sys.stdout.write("To read it: python3 -m http.server -b 127.0.0.1 -d build/site/html\n")
