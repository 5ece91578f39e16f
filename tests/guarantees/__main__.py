"""Write `docs/reference/guarantees.md` anew: `python -m tests.guarantees`."""

from tests.guarantees.page import PAGE, SECTIONS, render

PAGE.write_text(render(SECTIONS), "utf-8")
