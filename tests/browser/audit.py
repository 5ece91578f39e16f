"""Checks of a page as it stands: accessibility by axe-core, and nothing clipped or overlapping."""

from pathlib import Path

import pytest
from playwright.sync_api import Page

AXE = Path(__file__).with_name("node_modules") / "axe-core" / "axe.min.js"
VIEWS = ((400, "dark"), (1280, "light"))

RUN_AXE = """async () => {
  const { violations } = await axe.run({ resultTypes: ["violations"], preload: false });
  return violations
    .filter(({ impact }) => impact !== "minor")
    .map(({ id, nodes }) => `${id}: ${nodes[0].target}: ${nodes[0].failureSummary}`);
}"""
# Only tables of users' data, whose columns are unknown, may scroll sideways.
CHECK_LAYOUT = """() => {
  const found = [];
  for (const box of document.querySelectorAll("html, .card, .scroll:not(:has(.value))")) {
    if (box.scrollWidth > box.clientWidth + 1) {
      found.push(`wider than its box: ${box.ariaLabel ?? box.textContent.slice(0, 40)}`);
    }
  }
  for (const picture of document.querySelectorAll("svg.ring")) {
    const frame = picture.getBoundingClientRect();
    const labels = [...picture.querySelectorAll(".disc > text, .caption")];
    labels.forEach((label, index) => {
      const one = label.getBoundingClientRect();
      if (one.left < frame.left || one.right > frame.right) found.push(`clipped: ${label.textContent}`);
      for (const other of labels.slice(index + 1).map((each) => each.getBoundingClientRect())) {
        if (one.left < other.right && other.left < one.right && one.top < other.bottom && other.top < one.bottom) {
          found.push(`overlaps: ${label.textContent}`);
        }
      }
    });
  }
  return found;
}"""


def findings(page: Page, *, with_axe: bool = True) -> list[str]:
    """Return the page's defects, narrow and dark, then wide and light."""
    if not AXE.exists():
        pytest.skip("there is no axe-core: make browser")
    if with_axe and not page.evaluate("'axe' in window"):
        page.evaluate(AXE.read_text())
    found = []
    for width, theme in VIEWS:
        page.set_viewport_size({"width": width, "height": 800})
        page.emulate_media(color_scheme=theme, reduced_motion="reduce")
        defects = page.evaluate(CHECK_LAYOUT) + (page.evaluate(RUN_AXE) if with_axe else [])
        found += [f"at {width} px, {theme}: {defect}" for defect in defects]
    return found


def audit(page: Page, *, with_axe: bool = True) -> None:
    found = findings(page, with_axe=with_axe)
    assert not found, "\n".join(found)
