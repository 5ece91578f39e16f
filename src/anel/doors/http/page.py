"""The status page: one self-contained document, whole without JavaScript.

The table and the ring are written here; `page.js` only brings numbers and states up to date,
and loads the page anew when the ring's members change.
"""

from base64 import b64encode
from functools import cache
from hashlib import sha256
from html import escape
from itertools import count
from math import inf
from pathlib import Path
from string import ascii_uppercase

from msgspec import UNSET

from anel.doors.http.backend import KeyspaceReport, NodeReport, RingReport, StatusReport
from anel.doors.http.ring_picture import picture
from anel.doors.kit.http import Response
from anel.printable import printable
from anel.registry import data_doors

HTML = "text/html; charset=utf-8"
_SIGNS = {"up": "●", "suspect": "◐", "dead": "✕", "joining": "◌", "recovering": "↻"}
_REACHABLE = ("up", "suspect", "recovering")
ICON = (
    "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'%3E"
    "%3Ccircle cx='8' cy='8' r='5.5' fill='none' stroke='%230b7285' stroke-width='3'/%3E"
    "%3C/svg%3E"
)
REFERRER = ("Referrer-Policy", "same-origin")  # Without any, forms come from Origin "null".


def page(status: StatusReport, ring: RingReport, user: str = "") -> Response:
    """Write the page; with a user, who can log out."""
    nodes = sorted(status.nodes, key=_order)
    marks = _marks(nodes)
    places = {node.id: place for place, node in enumerate(nodes)}
    ranges = [(int(part.token), places[part.node]) for part in ring.ranges]
    up = [node.state in _REACHABLE for node in nodes]
    title = f"The ring: {len(ranges)} token ranges over {len(nodes)} nodes"
    style, script = asset("page.css"), asset("page.js")
    body = f"""<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Anel · {_seen(status.cluster_name)}</title>
<link rel="icon" href="{ICON}">
<style>{style}</style>
</head>
<body data-epoch="{status.epoch}" data-nodes="{" ".join(map(_key, nodes))}">
<header>
<h1>Anel <span>{_seen(status.cluster_name)}</span></h1>
<p id="summary">{_seen(summary(status))}</p>
</header>
<p id="lost" role="alert" hidden></p>
<main>
<div>
<section class="map" aria-label="Ring">
{picture(ranges, marks=marks, up=up, title=title) if ranges else ""}
<p class="hub"><b id="up-count">{sum(up)} of {len(nodes)}</b><span>nodes up</span>
<small>epoch {status.epoch}</small></p>
</section>
<section class="behind">
<h2>Replication</h2>
<ul id="behind">{"".join(f"<li>{_seen(line)}</li>" for line in _behind(status))}</ul>
<p id="next">{_seen(_next(status))}</p>
</section>
</div>
<div>
<section class="nodes">
<h2>Nodes</h2>
<div class="scroll"><table>
<thead><tr><th scope="col">Node</th><th scope="col">State</th><th scope="col">Doors</th>
<th scope="col" class="num">Share</th><th scope="col" class="num">Rows</th>
<th scope="col" class="num">Disk</th><th scope="col" class="num">Hints</th>
<th scope="col">In sync</th></tr></thead>
<tbody>
{"".join(map(_node_row, range(len(nodes)), marks, nodes))}
</tbody></table></div>
<p class="note">Share: the part of all tokens a node owns first. Hints: writes kept for nodes
that were away.</p>
</section>
<section class="levels">
<h2>What works now</h2>
<div class="scroll"><table>
<thead><tr><th scope="col">Keyspace</th><th scope="col" class="num">Copies</th>
{"".join(f'<th scope="col">{level}</th>' for level in _level_names(status))}</tr></thead>
<tbody id="keyspaces">
{"".join(_keyspace_row(keyspace) for keyspace in status.keyspaces)}
</tbody></table></div>
</section>
<section class="lookup">
<h2>Where is a key?</h2>
<form action="/lookup" method="get">
<label for="key">Key</label>
<input id="key" name="key" autocomplete="off" spellcheck="false" required
 placeholder="user:1, or 0x00ff">
<label for="table">in</label>
<select id="table" name="table">{_table_options(status)}</select>
<button>Look up</button>
</form>
<p id="found" role="status"></p>
</section>
</div>
</main>
<footer>
<nav aria-label="As data"><a href="/status">status</a> <a href="/ring">ring</a>
<a href="/keyspaces">keyspaces</a> <a href="/metrics">metrics</a></nav>
{_logout(user) if user else ""}<p>release {escape(status.release)} · <span id="clock">as of loading</span></p>
</footer>
<script>{script}</script>
</body>
</html>
"""
    policy = (
        f"default-src 'none'; style-src '{digest(style)}'; script-src '{digest(script)}'; "
        "connect-src 'self'; img-src data:; form-action 'self'; base-uri 'none'; "
        "frame-ancestors 'none'"
    )
    headers = (("Content-Security-Policy", policy), REFERRER)
    return Response(body.encode(), HTML, headers=headers)


def _logout(user: str) -> str:
    return (
        f'<form action="/logout" method="post"><button>Log out {_seen(user)}</button></form>\n'
    )


def summary(status: StatusReport) -> str:
    """Say in one line how the ring is."""
    down = sum(node.state not in _REACHABLE for node in status.nodes)
    parts = [f"{down} of {len(status.nodes)} nodes down" if down else "All nodes are up"]
    lacking = dict.fromkeys(
        name
        for keyspace in status.keyspaces
        for name, part in keyspace.levels.items()
        if part < 1 and _can_work(keyspace, name)
    )
    parts.append(
        f"unavailable for some keys: {', '.join(lacking)}"
        if lacking
        else ("all consistency levels available")
    )
    if status.behind:
        parts.append("some replicas are still catching up")
    return "; ".join(parts) + "."


def _can_work(keyspace: KeyspaceReport, level: str) -> bool:
    """THREE at a factor of 2 never works, which is no news."""
    return {"TWO": 2, "THREE": 3}.get(level, 1) <= keyspace.replication


def _next(status: StatusReport) -> str:
    lines = [f"Problem: {problem}." for problem in status.problems]
    lines += [f"Next: {status.next_step}"] if status.next_step else []
    return " ".join(lines).replace("`", "")


def _seen(text: str) -> str:
    """Write text that came from somebody as text of the page."""
    return escape(printable(text))


def _behind(status: StatusReport) -> list[str]:
    return status.behind or ["All writes are fully replicated."]


def _level_names(status: StatusReport) -> list[str]:
    return list(status.keyspaces[0].levels) if status.keyspaces else []


def _marks(nodes: list[NodeReport]) -> list[str]:
    """Call each node by its number; by a letter of this page where it has none."""
    letters = (ascii_uppercase[at % 26] * (at // 26 + 1) for at in count())
    return [next(letters) if node.number is UNSET else str(node.number) for node in nodes]


def _key(node: NodeReport) -> str:
    """Write what `page.js` loads the page anew for when it changes."""
    return escape(node.id if node.number is UNSET else f"{node.id}={node.number}")


def _node_row(place: int, mark: str, node: NodeReport) -> str:
    self_mark = ' <span class="self">this node</span>' if node.is_self else ""
    cells = {
        "rows": _count(node.rows),
        "disk": bytes_text(node.disk_bytes),
        "hints": _count(node.hints),
    }
    figures = "".join(
        f'<td class="num" data-field="{name}">{text}</td>' for name, text in cells.items()
    )
    damage = f'<p class="damage">{_seen(node.damage)}</p>' if node.damage else ""
    return (
        f'<tr data-id="{escape(node.id)}" data-node="{place}" tabindex="0">'
        f'<th scope="row"><span class="key n{place % 8}">{mark}</span> '
        f"<code>{escape(node.id[:8])}</code>{self_mark}{damage}</th>"
        f'<td data-field="state" class="state {escape(node.state)}">'
        f"{_SIGNS.get(node.state, '?')} {escape(node.state)}</td>"
        f"<td>{_doors(node)}</td>"
        f'<td class="num">{node.share * 100:.1f} %</td>{figures}'
        f'<td data-field="sync">{_sync_text(node)}</td></tr>'
    )


def _table_options(status: StatusReport) -> str:
    """Offer all tables, those of Redis first."""
    names = [f"{of.name}.{table}" for of in status.keyspaces for table in of.tables]
    names.sort(key=lambda name: (not name.startswith("redis."), name))
    return "".join(f'<option value="{escape(name)}">{_seen(name)}</option>' for name in names)


def _doors(node: NodeReport) -> str:
    """Show where clients connect, a line for each door; HTTP is where the reader is."""
    lines = [
        f'<span class="door">{door.label}</span> <code>{_seen(node.doors[door.name])}</code>'
        for door in data_doors()
        if door.name in node.doors
    ]
    return "<br>".join(lines) or "-"


def _sync_text(node: NodeReport) -> str:
    if node.in_sync:
        return "yes"
    return "-" if node.state == "dead" else "not yet"


def _keyspace_row(keyspace: KeyspaceReport) -> str:
    cells = "".join(
        f'<td data-level="{level}" class="{_level_class(part)}">{level_text(part)}</td>'
        for level, part in keyspace.levels.items()
    )
    mode = ' <span class="self">first copy</span>' if keyspace.first_copy else ""
    return (
        f'<tr data-keyspace="{escape(keyspace.name)}"><th scope="row">{_seen(keyspace.name)}'
        f'{mode}</th><td class="num">{keyspace.replication}</td>{cells}</tr>'
    )


def _level_class(part: float) -> str:
    if part >= 1:
        return "works"
    return "partly" if part > 0 else "fails"


def level_text(part: float) -> str:
    """Say for which part of the keys a level works."""
    if part >= 1:
        return "✓ works"
    return f"◐ {part * 100:.0f} % of keys" if part > 0 else "✕ no"


def bytes_text(size: int) -> str:
    """Write a size for people: 1536 is 1.5 KiB."""
    if size < 0:
        return "-"
    amount = float(size)
    for unit in ("B", "KiB", "MiB", "GiB"):
        if amount < 1024:
            return f"{amount:.0f} {unit}" if unit == "B" else f"{amount:.1f} {unit}"
        amount /= 1024
    return f"{amount:.1f} TiB"


def _count(number: int) -> str:
    return "-" if number < 0 else f"{number:,}"


def _order(node: NodeReport) -> tuple[float, str, int, str]:
    """Order nodes by number, and those without one by address, after them."""
    host, _, port = node.address.rpartition(":")
    number = inf if node.number is UNSET else node.number
    return number, host, int(port) if port.isdecimal() else 0, node.id


@cache
def asset(name: str) -> str:
    """Return a file that pages contain."""
    return Path(__file__).with_name(name).read_text("utf-8")


@cache
def digest(text: str) -> str:
    """Name a text as a Content-Security-Policy does."""
    return f"sha256-{b64encode(sha256(text.encode()).digest()).decode()}"
