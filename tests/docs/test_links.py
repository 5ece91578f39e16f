"""Under test: the links and the pictures of every page of documentation lead somewhere."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PAGES = sorted([*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md"), ROOT / "bench/README.md"])
PAGES.append(ROOT / "deploy/kubernetes/README.md")
LINK = re.compile(r"\]\(([^)\s]+)\)")
HEADING = re.compile(r"^#+ +(.+)$", re.MULTILINE)
CODE = re.compile(r"```.*?```|`[^`\n]*`", re.DOTALL)
TEXT_FRAGMENT = ":~:text="  # Browsers scroll to the text that follows.


def anchors(page: Path) -> set[str]:
    """List the anchors that a page's headings make, spelt as code hosts spell them."""
    texts = HEADING.findall(page.read_text())
    return {re.sub(r"[^\w\- ]", "", text.lower()).replace(" ", "-") for text in texts}


def has_anchor(page: Path, anchor: str) -> bool:
    if anchor.startswith(TEXT_FRAGMENT):
        return anchor.removeprefix(TEXT_FRAGMENT) in page.read_text()
    return anchor in anchors(page)


def broken(page: Path, text: str) -> list[str]:
    """List the links of a page's text that lead nowhere."""
    found = []
    for link in LINK.findall(CODE.sub("", text)):
        if link.startswith(("http:", "https:", "mailto:")):
            continue
        path, _, anchor = link.partition("#")
        target = (page.parent / path).resolve() if path else page
        if not target.exists() or (anchor and not has_anchor(target, anchor)):
            found.append(link)
    return found


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_link_leads_somewhere(page: Path) -> None:
    assert broken(page, page.read_text()) == []


def test_a_broken_link_is_found() -> None:
    assert broken(ROOT / "README.md", "[a](nowhere.md) [b](LICENSE)") == ["nowhere.md"]
    assert broken(ROOT / "README.md", "[a](README.md#no-such-part)") == [
        "README.md#no-such-part"
    ]
    links = "[a](LICENSE#:~:text=the) [b](LICENSE#:~:text=zebra)"
    assert broken(ROOT / "README.md", links) == ["LICENSE#:~:text=zebra"]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_a_page_says_what_it_is_in_its_first_line(page: Path) -> None:
    assert page.read_text().startswith("# ")
