"""The shop's program: all parts in one process, or the one that $PART names."""

import os
from importlib import import_module
from importlib.resources import files
from pathlib import Path

from fastapi import FastAPI
from fastapi.responses import HTMLResponse, Response
from shell import PARTS, Shell
from starlette.types import ASGIApp

PAGE = Path(__file__).with_name("page.html")
STYLE_SHEET = files("anel") / "doors/http/console/static/console.css"

alone = os.environ.get("PART")
parts = FastAPI(title=alone or "shop")
for name in [alone] if alone else ["identity", *PARTS]:
    own = f"shop_{alone}" if alone in PARTS else "shop"  # People stay where they are.
    parts.include_router(import_module(name).part(own))


@parts.get("/healthz")
def healthz() -> str:
    """Say that this program takes requests."""
    return "ok"


@parts.get("/", response_class=HTMLResponse)
def page() -> str:
    """Return the shop's page."""
    return PAGE.read_text()


@parts.get("/console.css")
def style_sheet() -> Response:
    """Return the style sheet of Anel's console."""
    return Response(STYLE_SHEET.read_bytes(), media_type="text/css")


plan = os.environ.get("SHOP_PLAN")
app: ASGIApp = Shell(parts, Path(plan)) if plan else parts
