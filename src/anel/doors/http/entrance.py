"""HTTP authentication: credentials with each request, or a browser session of half a day.

    Authorization: Basic ...    a role's name and password
    a signature                 an access key (`anel.security.signatures`)
    Cookie: anel-RING=PASS      a browser, after POST /login

The cookie is named after the ring: all its nodes must read it, and browsers send a host's cookies
to every port, where another ring may listen. Scripts cannot read the cookie, other sites cannot
send it, and one that was set over TLS is only sent over TLS.

Source: RFC 7617 (Basic), RFC 6265bis (cookies).
"""

import binascii
from base64 import b64decode
from urllib.parse import parse_qs

from anel.doors.http.failure import failure
from anel.doors.http.ring_passes import RingPasses
from anel.doors.kit.backend import Backend
from anel.doors.kit.http import Request, Respond, Response
from anel.doors.kit.origin import refusal_of_origin
from anel.errors import InvalidRequest, LoginFailed
from anel.security.audit import Origin
from anel.security.logins import Entered
from anel.security.passes import LIFETIME_S
from anel.security.roles import ANYONE, Principal
from anel.security.signatures import is_signed

LOGIN, LOGOUT = "/login", "/logout"
_GO_HOME = Response(b"", status=303, headers=(("Location", "/"),))
_FORM = "application/x-www-form-urlencoded"
_NEEDED = (
    "authentication required: send a role's name and password (curl -u NAME, ANEL_USER for "
    "commands)"
)
_INVALID_HEADER = "invalid Authorization header; use Basic authentication (RFC 7617)"
_LOGOUT_UNCONFIRMED = (
    "This browser is logged out, but the node that holds its session did not answer. If someone "
    "may have copied the cookie, change your password."
)


class Entrance:
    """Authenticates requests."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._logins = backend.logins
        self._passes = RingPasses(backend)

    @property
    def _cookie(self) -> str:
        return f"anel-{self._backend.ring_id[:4].hex()}"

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
            self._passes.log_in(text, origin, done)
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
        except ValueError, KeyError:
            respond(failure(InvalidRequest("the form needs the fields user and password")))
            return

        def entered(outcome: Principal | LoginFailed) -> None:
            if isinstance(outcome, LoginFailed):
                from anel.doors.http.console.pages import login_page

                respond(login_page("Wrong name or password."))
            else:
                respond(
                    self._with_cookie(request, _GO_HOME, self._passes.give(outcome), LIFETIME_S)
                )

        self._logins.login(name, password, Origin("http", request.client), entered)

    def log_out(self, request: Request, respond: Respond) -> None:
        """Answer POST /logout."""
        refusal = refusal_of_origin(request.headers)
        if refusal:
            respond(failure(InvalidRequest(refusal), 403))
            return

        def ended(is_confirmed: bool) -> None:
            from anel.doors.http.console.pages import login_page

            response = _GO_HOME if is_confirmed else login_page(_LOGOUT_UNCONFIRMED)
            respond(self._with_cookie(request, response, "", 0))

        self._passes.end(self.pass_of(request), ended)

    def _with_cookie(
        self, request: Request, response: Response, text: str, lifetime_s: int
    ) -> Response:
        cookie = (
            f"{self._cookie}={text}; Path=/; Max-Age={lifetime_s}; HttpOnly; SameSite=Strict"
        )
        if request.scheme == "https":
            cookie += "; Secure"
        return response._replace(headers=(*response.headers, ("Set-Cookie", cookie)))

    def pass_of(self, request: Request) -> str:
        """Return the session token in a browser's cookie, or an empty string."""
        # Browsers also send the cookies of other servers on this host, with any characters in
        # them. `http.cookies` would drop the whole header at the first one that it dislikes.
        for cookie in request.headers.get("cookie", "").split(";"):
            name, _, value = cookie.strip().partition("=")
            if value and name == self._cookie:
                return value
        return ""


def _name_and_password(given: str) -> tuple[str, str] | None:
    try:
        name, colon, password = b64decode(given.strip(), validate=True).decode().partition(":")
    except binascii.Error, UnicodeDecodeError:
        return None
    return (name, password) if colon else None
