"""Take the screenshots of the console.

python -m tests.browser.screenshots             the pictures of the README and the manual
python -m tests.browser.screenshots --all DIR   every page at both widths and in both themes

Name `traffic`, `data`, `chapter`, `figure`, `faults`, `health`, `large` or `machines` to take only those. The published
pictures use the font Inter (Debian's fonts-inter).
"""

import argparse
import io
import shutil
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from PIL import Image
from playwright.sync_api import Page, sync_playwright

from examples import running
from examples.chapter.chord import POSITIONS
from tests.browser.conftest import ARGS, ROOT, TIMEOUT_MS
from tests.browser.sample_ring import LargeRing, SampleRing, sample_ring, stand_in_machines

PUBLISHED = {  # The theme of each, and its height or the element below which it ends.
    "overview": ("light", 606),
    "faults": ("dark", "main .card"),
    "at-risk": ("light", "#verdict"),
    "failing": ("light", "#verdict"),
    "request": ("light", 640),
    "record": ("light", 730),
    "backlog": ("light", 338),
    "large-chord": ("light", "main .card"),
    "lookup": ("light", "main .card"),
}
WIDTHS = (1280, 400)
HEIGHT = 830
MARGIN = 14
SETTLE_MS = 300
TRAFFIC_S = 45
SCROLL_TO_CARD = "title => scrollBy(0, title.closest('.card').getBoundingClientRect().top - 12)"


def visit(page: Page, ring: SampleRing, **addresses: str) -> Iterator[str]:
    for name, address in addresses.items():
        page.goto(f"{ring.url}#/{address}")
        page.locator("main[aria-busy=false]").wait_for()
        page.wait_for_timeout(SETTLE_MS)
        yield name.replace("_", "-")


def traffic(page: Page, ring: SampleRing) -> Iterator[str]:
    with ring.traffic(has_backlog=True):
        charts_are_full = time.monotonic() + TRAFFIC_S
        page.goto(f"{ring.url}#/requests")
        row = page.get_by_role("row").filter(has_text="visits:0").first
        row.wait_for()
        page.get_by_role("button", name="Pause").click()
        yield "requests"
        row.get_by_role("link").click()
        page.get_by_role("heading", name="Messages").wait_for()
        yield "request"
        yield from visit(page, ring, hot_keys="top")
        page.goto(f"{ring.url}#/overview")
        page.wait_for_timeout(1000 * max(1, charts_are_full - time.monotonic()))
        yield "overview"
        page.get_by_role("heading", name="Backlog").evaluate(SCROLL_TO_CARD)
        yield "backlog"
        page.evaluate("scrollTo(0, 0)")


def data(page: Page, ring: SampleRing) -> Iterator[str]:
    yield from visit(
        page,
        ring,
        ring_page="ring",
        direct="ring?key=greeting",
        chord="ring?key=greeting&route=chord",
        top="top",
        data="data",
        keys="data?path=redis&path=db0",
        tables="data?path=cql",
        table="data?path=cql&path=shop.people",
        item_tables="data?path=dynamodb",
        item="data?path=dynamodb&path=carts&path=ana",
        queues="data?path=sqs",
        topics="data?path=topics",
        topic="data?path=topics&path=clicks",
        record="data?path=topics&path=clicks&path=partition 0&path=offset 1",
        queue="data?path=sqs&path=invoices",
    )
    page.get_by_role("cell").get_by_role("link").first.click()
    page.get_by_role("region", name="Body").wait_for()
    yield "message"
    page.goto(f"{ring.url}#/query?language=cql&text=SELECT * FROM shop.people")
    page.get_by_role("button", name="Run").click()
    page.get_by_role("heading", name="Result").wait_for()
    yield "query"


def chapter(page: Page, ring: SampleRing) -> Iterator[str]:
    yield from visit(
        page,
        ring,
        stale_read="chapter?step=3",
        conflict="chapter?step=7",
        join="chapter?story=join&step=4",
        torus="chapter?story=torus&step=4",
    )


def figure(page: Page, _: SampleRing) -> Iterator[str]:
    """A lookup on nine real nodes, at the positions of the chapter's figure."""
    with running.ring("--bits", "5", "--node-ids", POSITIONS, "--in-process") as nodes:
        page.goto(f"http://{nodes.nodes[0]['http']}/#/ring?key=Eva&route=chord")
        page.get_by_role("cell", name="Hop 4").wait_for()
        page.wait_for_timeout(SETTLE_MS)
        yield "lookup"
        page.goto("about:blank")


def faults(page: Page, ring: SampleRing) -> Iterator[str]:
    page.goto(f"{ring.url}#/faults")
    page.get_by_role("button", name="Start writing").click()
    page.wait_for_timeout(6_000)
    page.get_by_role("button", name="Kill node 1").click()
    page.wait_for_timeout(6_000)
    page.get_by_role("button", name="Slow node 2").click()
    page.wait_for_timeout(6_000)
    yield "faults"
    yield from visit(page, ring, overview_down="overview", lookup_down="ring?key=visits:0")


def health(page: Page, ring: SampleRing) -> Iterator[str]:
    for node, state in ((1, "at risk"), (2, "failing")):
        page.goto(f"{ring.url}#/faults")
        kill = page.get_by_role("button", name=f"Kill node {node}")
        if kill.is_enabled():  # The scene `faults` leaves a node dead.
            kill.click()
        page.locator("#verdict", has_text=f"The ring is {state}").wait_for()
        page.wait_for_timeout(8_000)
        yield from visit(page, ring, **{state.replace(" ", "_"): "overview"})


def large(page: Page, ring: SampleRing) -> Iterator[str]:
    LargeRing().stand_in(page)
    page.goto("about:blank")
    yield from visit(
        page,
        ring,
        large_overview="overview",
        large_ring="ring",
        large_lookup="ring?key=user:7",
        large_chord="ring?key=user:17&route=chord",
    )


def machines(page: Page, ring: SampleRing) -> Iterator[str]:
    page.unroute_all()
    stand_in_machines(page, ring)
    page.goto("about:blank")
    yield from visit(page, ring, machines="overview", machines_ring="ring")


# Each brings the page into one state after the other, and yields the name of the state.
SCENES = {
    scene.__name__: scene
    for scene in (traffic, data, chapter, figure, faults, health, large, machines)
}


def publish(page: Page, name: str) -> None:
    """Save the top of the page among the manual's pictures, in few colours to keep it small."""
    theme, height = PUBLISHED[name]
    page.emulate_media(color_scheme=theme)
    if ends_at_element := isinstance(height, str):
        box = page.locator(height).first.bounding_box()
        height = round(box["y"] + box["height"]) + MARGIN
    shot = page.screenshot(animations="disabled", full_page=ends_at_element)
    picture = Image.open(io.BytesIO(shot)).convert("RGB")
    small = picture.crop((0, 0, picture.width, height)).quantize(
        256, Image.Quantize.MEDIANCUT, dither=Image.Dither.NONE
    )
    small.save(ROOT / "docs" / "console" / f"{name}.png", optimize=True)


def save_all(page: Page, folder: Path, name: str) -> None:
    folder.mkdir(exist_ok=True)
    for width in reversed(WIDTHS):
        page.set_viewport_size({"width": width, "height": HEIGHT})
        for theme in ("dark", "light"):
            page.emulate_media(color_scheme=theme)
            path = folder / f"{name}-{width}-{theme}.png"
            page.screenshot(path=path, full_page=True, animations="disabled")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--all", type=Path, metavar="DIR")
    parser.add_argument("scenes", nargs="*", default=list(SCENES))
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        sample_ring(Path(folder)) as ring,
        sync_playwright() as playwright,
        playwright.chromium.launch(
            executable_path=shutil.which("chromium"), args=ARGS
        ) as browser,
    ):
        page = browser.new_page(viewport={"width": WIDTHS[0], "height": HEIGHT})
        page.set_default_timeout(TIMEOUT_MS)
        for scene in options.scenes:
            for name in SCENES[scene](page, ring):
                if options.all:
                    save_all(page, options.all, name)
                elif name in PUBLISHED:
                    publish(page, name)


if __name__ == "__main__":
    main()
