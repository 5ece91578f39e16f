"""HTTP authentication: credentials with each request, or a browser session of half a day.

    Authorization: Basic ...    a role's name and password
    a signature                 an access key (`anel.security.signatures`)
    Cookie: anel-8500=PASS      a browser, after POST /login

The cookie's name includes the port, since nodes on one machine share a host. Scripts cannot read
the cookie, other sites cannot send it, and one that was set over TLS is only sent over TLS.

Source: RFC 7617 (Basic), RFC 6265bis (cookies).
"""

import binascii
from base64 import b64decode
from collections.abc import Callable
from typing import TypeAlias
from urllib.parse import parse_qs

from anel.doors.http.failure import failure
from anel.doors.kit.http import Request, Respond, Response
from anel.doors.kit.origin import refusal_of_origin
from anel.errors import InvalidRequest, LoginFailed
from anel.security.audit import Origin
from anel.security.logins import Logins
from anel.security.passes import LIFE_S
from anel.security.roles import ANYONE, Principal
from anel.security.signatures import is_signed

Entered: TypeAlias = Callable[[Principal | LoginFailed], None]

LOGIN, LOGOUT = "/login", "/logout"
_FORM = "application/x-www-form-urlencoded"
_NEEDED = (
    "authentication required: send a role's name and password (curl -u NAME, ANEL_USER for "
    "commands)"
)
_INVALID_HEADER = "invalid Authorization header; use Basic authentication (RFC 7617)"
_NO_PASS = "the session has expired; log in again"


class Entrance:
    """Authenticates requests.

    Args:
        port: The port of the HTTP door.
    """

    def __init__(self, logins: Logins, port: int) -> None:
        self._logins = logins
        self._passes = logins.passes
        self._cookie = f"anel-{port}"

    def identify(self, request: Request, done: Entered) -> None:
        """Authenticate a request; `done` is called once, possibly before this returns."""
        if self._logins.passwords == "off":
            done(ANYONE)  # Ignore any credentials: they may be meant for a proxy.
            return
        origin = Origin("http", request.client)
        if is_signed(request):
            self._logins.check_signature(request, origin, done)
            return
        scheme, _, given = request.headers.get("authorization", "").partition(" ")
        if scheme.lower() == "basic":
            pair = _name_and_password(given)
            if pair is None:
                done(self._logins.refuse("", origin, _INVALID_HEADER))
            else:
                self._logins.login(*pair, origin, done)
            return
        text = self.pass_of(request)
        if text:
            done(self._passes.find(text) or self._logins.refuse("", origin, _NO_PASS))
        else:
            done(self._logins.at_first or LoginFailed(_NEEDED))

    @property
    def is_closed(self) -> bool:
        """Whether anonymous access is off."""
        return self._logins.at_first is None

    def checks_signature_of(self, request: Request) -> bool:
        """Return whether `identify` accepts this request only with a valid signature."""
        return self._logins.passwords != "off" and is_signed(request)

    def has_shown_anything(self, request: Request) -> bool:
        """Return whether a request carries credentials: a header or a session cookie."""
        return "authorization" in request.headers or bool(self.pass_of(request))

    def refuse(self, request: Request, reason: LoginFailed) -> Response:
        """Answer 401: the login page for `/`, and a WWW-Authenticate challenge otherwise."""
        if request.path == "/":
            from anel.doors.http.console.pages import login_page  # Only for browsers.

            return login_page("" if reason.text == _NEEDED else reason.text)
        # A `Basic` challenge would make a browser open its own login dialog.
        is_browser = "sec-fetch-site" in request.headers
        scheme = 'Cookie realm="Anel"' if is_browser else 'Basic realm="Anel", charset="UTF-8"'
        return failure(reason, 401)._replace(headers=(("WWW-Authenticate", scheme),))

    def log_in(self, request: Request, respond: Respond) -> None:
        """Answer POST /login, the form of the login page."""
        refusal = refusal_of_origin(request.headers)
        if refusal:
            respond(failure(InvalidRequest(refusal), 403))
            return
        content_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
        if content_type != _FORM:
            respond(failure(InvalidRequest(f"the body must be {_FORM}"), 415))
            return
        try:
            fields = parse_qs(request.body.decode(), keep_blank_values=True, max_num_fields=32)
            name, password = fields["user"][0], fields["password"][0]
        except (ValueError, KeyError):
            respond(failure(InvalidRequest("the form needs the fields user and password")))
            return

        def entered(outcome: Principal | LoginFailed) -> None:
            if isinstance(outcome, LoginFailed):
                from anel.doors.http.console.pages import login_page

                respond(login_page("Wrong name or password."))
            else:
                respond(self._go_home(request, self._passes.give(outcome), LIFE_S))

        self._logins.login(name, password, Origin("http", request.client), entered)

    def log_out(self, request: Request) -> Response:
        """Answer POST /logout."""
        refusal = refusal_of_origin(request.headers)
        if refusal:
            return failure(InvalidRequest(refusal), 403)
        self._passes.end(self.pass_of(request))
        return self._go_home(request, "", 0)

    def _go_home(self, request: Request, text: str, life_s: int) -> Response:
        cookie = f"{self._cookie}={text}; Path=/; Max-Age={life_s}; HttpOnly; SameSite=Strict"
        if request.scheme == "https":
            cookie += "; Secure"
        return Response(b"", status=303, headers=(("Location", "/"), ("Set-Cookie", cookie)))

    def pass_of(self, request: Request) -> str:
        """Return the session token in a browser's cookie, or an empty string."""
        # Browsers also send the cookies of other servers on this host, with any characters in
        # them. `http.cookies` would drop the whole header at the first one that it dislikes.
        for cookie in request.headers.get("cookie", "").split(";"):
            name, _, value = cookie.strip().partition("=")
            if name == self._cookie:
                return value
        return ""


def _name_and_password(given: str) -> tuple[str, str] | None:
    try:
        name, colon, password = b64decode(given.strip(), validate=True).decode().partition(":")
    except (binascii.Error, UnicodeDecodeError):
        return None
    return (name, password) if colon else None
