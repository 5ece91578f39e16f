"""The console's two documents, and the static files that they load.

The scripts in `static/` draw everything from the JSON routes of this port. A node imports this
module and reads a file only when a browser asks for it.
"""

from functools import cache
from html import escape
from pathlib import Path

from anel.doors.http.backend import NodeReport, StatusReport
from anel.doors.http.failure import failure
from anel.doors.kit.http import JSON, Response
from anel.errors import InvalidRequest
from anel.printable import printable

STATIC = Path(__file__).with_name("static")
_HTML = "text/html; charset=utf-8"
_CONTENT_TYPES = {
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".json": JSON,
    ".svg": "image/svg+xml",
}
# With Trusted Types and no policy, the browser refuses to parse any string as markup.
_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'"
)
_HEADERS = (
    ("Content-Security-Policy", _POLICY),
    ("Referrer-Policy", "same-origin"),  # With "no-referrer", forms come from Origin "null".
    ("Cross-Origin-Resource-Policy", "same-origin"),
)
_BRAND = '<a class="brand" href="/"><img src="/console/icon.svg" alt="">Anel</a>'


def console_page(status: StatusReport, user: str) -> Response:
    """Return the console's HTML page, which scripts fill; without them it lists the nodes."""
    logout = (
        f'<form action="/logout" method="post"><button>Log out {_text(user)}</button></form>'
        if user
        else ""
    )
    causes = [cause.text for cause in status.health.causes]
    body = f"""<header class="bar">
{_BRAND}
<nav id="pages" aria-label="Pages"></nav>
<p id="health" role="status"></p>
{logout}
</header>
<div id="loading" role="status"></div>
<section id="verdict" aria-label="Health"></section>
<div id="notice" role="alert"></div>
<section id="uploads" aria-label="Upload"></section>
<main id="page" tabindex="-1">
<noscript>
<h1>{_text(f"{status.cluster_name} is {status.health.state}")}</h1>
<p>{_text(status.health.effect)}</p>
<ul>{"".join(map(_node_item, status.nodes))}</ul>
<ul>{"".join(f"<li>{_text(line)}</li>" for line in (*causes, *status.behind))}</ul>
<p>{_text(status.next_step)}</p>
<p>The rest of the console needs JavaScript.</p>
</noscript>
</main>
<footer>
<span>Anel {_text(status.release)} · {_text(status.cluster_name)}</span>
<nav aria-label="As data"><a href="/status">status</a> <a href="/ring">ring</a>
<a href="/keyspaces">keyspaces</a> <a href="/metrics">metrics</a></nav>
</footer>
<script type="module" src="/console/app.js"></script>"""
    return Response(_document("Anel", body), _HTML, headers=_HEADERS)


def login_page(reason: str = "") -> Response:
    """Return the login form, with the reason why the last attempt failed."""
    alert = f'<p class="banner bad" role="alert">{_text(reason)}</p>' if reason else ""
    body = f"""<header class="bar">{_BRAND}</header>
<main>
<form class="card login" action="/login" method="post">
<h1>Log in</h1>
{alert}
<label>Role <input name="user" autocomplete="username" autocapitalize="none"
 spellcheck="false" required autofocus></label>
<label>Password <input name="password" type="password" autocomplete="current-password"
 required></label>
<button class="primary">Log in</button>
</form>
</main>
<script type="module" src="/console/login.js"></script>"""
    headers = (*_HEADERS, ("WWW-Authenticate", 'Cookie realm="Anel"'))
    return Response(_document("Log in · Anel", body), _HTML, status=401, headers=headers)


def static_file(name: str) -> Response:
    """Return a file of `static/`, or 404."""
    found = _static_files().get(name)
    return found or failure(InvalidRequest(f"the console has no file {name[:100]!r}"), 404)


@cache
def _static_files() -> dict[str, Response]:
    """Load all static files up front, so that no requested name is ever used as a path."""
    return {
        path.name: Response(path.read_bytes(), _CONTENT_TYPES[path.suffix], headers=_HEADERS)
        for path in sorted(STATIC.iterdir())
        if path.suffix in _CONTENT_TYPES
    }


def _document(title: str, body: str) -> bytes:
    return f"""<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title}</title>
<link rel="icon" href="/console/icon.svg">
<link rel="stylesheet" href="/console/console.css">
</head>
<body>
{body}
</body>
</html>
""".encode()


def _node_item(node: NodeReport) -> str:
    return f"<li>{_text(f'node {node.name} at {node.address} is {node.state}')}</li>"


def _text(text: str) -> str:
    return escape(printable(text))
