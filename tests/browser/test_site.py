"""Under test: the manual's site shows what its pages say, and a reader finds a bad day's page."""

import re
import threading
from collections import Counter
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
from markdown_it import MarkdownIt

from tools import site
from tools.source import ROOT

STRUCTURE = re.compile(r"<(li|ol|ul|td|pre|h2|strong|em|img)[ >]")


@pytest.fixture(scope="module")
def html(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    assert site.build(ROOT, folder, site.generated_pages()) == 0
    return folder / "html"


@pytest.fixture(scope="module")
def address(html):
    handler = partial(SimpleHTTPRequestHandler, directory=html)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_every_page_has_the_lists_tables_and_blocks_that_it_has_in_the_repository(html):
    generated = site.generated_pages()
    places = site.places_of(ROOT)
    places |= {file: file.relative_to(ROOT / "docs").as_posix() for file in generated}
    for file, place in places.items():
        if file.suffix == ".md":
            meant = MarkdownIt().enable("table").render(generated.get(file) or file.read_text())
            built = (html / re.sub(r"(README)?\.md$", "", place) / "index.html").read_text()
            shown = built[built.index("<article") : built.index("</article")]
            assert Counter(STRUCTURE.findall(shown)) == Counter(STRUCTURE.findall(meant)), place


def test_a_search_leads_to_a_page_that_fits_a_phone(page, address):
    page.goto(address, wait_until="networkidle")
    page.locator(".md-search__button").click()
    page.get_by_role("combobox").fill("disk is full")
    page.locator("ol a[href*='recover-from-a-full-disk']").first.click()
    page.wait_for_url(re.compile("recover-from-a-full-disk"))
    page.set_viewport_size({"width": 375, "height": 700})
    page.wait_for_function("document.documentElement.scrollWidth <= 375")
    assert "anel reclaim" in page.inner_text("article")


def test_a_broken_link_fails_the_build(tmp_path):
    for name in [*site.OUTSIDE_DOCS, *(f"docs/{index}" for index in site.INDEXES.values())]:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("# Title\n")

    def build_with(link):
        (tmp_path / "docs/README.md").write_text(f"# Title\n\n[a link]({link})\n")
        return site.build(tmp_path, tmp_path / "site", {})

    assert build_with("../CHANGELOG.md#title") == 0
    assert build_with("../CHANGELOG.md#missing") != 0
    with pytest.raises(SystemExit, match="is broken"):
        build_with("../src/missing.py")
