"""Logins by SASL: PLAIN with a role's password, or SCRAM with one of its access keys.

Passwords are stored as scrypt hashes, which SCRAM cannot use. An access key's secret is stored
encrypted, so its id and secret serve as SCRAM's name and password.

Source: RFC 4616; KIP-43 and KIP-152 for the framing.
"""

from collections.abc import Callable
from functools import partial

from anel.doors.kafka.broker import Call, Client, Handler
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.errors import LoginFailed
from anel.flow import Signal
from anel.security.logins import Entered, Logins
from anel.security.roles import Principal
from anel.security.scram import MECHANISMS, ScramExchange

SASL_HANDSHAKE = Api(
    17,
    "SaslHandshake",
    (0, 1),
    flexible=2,
    request="mechanism string",
    response="""
        error_code int16
        mechanisms [string]
    """,
)
SASL_AUTHENTICATE = Api(
    36,
    "SaslAuthenticate",
    (0, 2),
    flexible=2,
    request="token bytes",
    response="""
        error_code int16
        error_message string?
        reply bytes
        session_lifetime_ms int64 1+
    """,
)
_OFFERED = ["PLAIN", *MECHANISMS]


async def handshake(call: Call, request: Message) -> Message:
    client, logins, mechanism = call.client, call.broker.backend.logins, request["mechanism"]
    code = Code.NONE
    if client.login is not None:
        code = Code.ILLEGAL_SASL_STATE
    elif mechanism not in _OFFERED:
        code = Code.UNSUPPORTED_SASL_MECHANISM
    elif mechanism == "PLAIN":
        client.login = partial(_plain, logins, client)
    else:
        client.login = partial(_scram, logins, client, logins.begin_scram(mechanism))
    client.must_close = code != Code.NONE
    client.is_login_unframed = call.version == 0 and code == Code.NONE
    return {"error_code": code, "mechanisms": _OFFERED}


async def authenticate(call: Call, request: Message) -> Message:
    if call.client.login is None:
        raise KafkaError(Code.ILLEGAL_SASL_STATE, "send SaslHandshake first")
    try:
        return {"reply": await call.client.login(request["token"])}
    except LoginFailed as failure:
        call.client.must_close = True
        raise KafkaError(
            Code.SASL_AUTHENTICATION_FAILED, f"Authentication failed: {failure.text}"
        ) from None


async def _plain(logins: Logins, client: Client, token: bytes) -> bytes:
    try:
        acts_as, name, password = token.decode().split("\0")
    except ValueError:
        raise logins.refuse("", client.origin, "the PLAIN message is malformed") from None
    if acts_as not in ("", name):
        raise logins.refuse(name, client.origin, "a role cannot log in as another one")
    await _log_in(client, partial(logins.login, name, password, client.origin))
    return b""


async def _scram(
    logins: Logins, client: Client, exchange: ScramExchange, token: bytes
) -> bytes:
    if not exchange.has_challenged:
        try:
            return exchange.challenge(token)
        except LoginFailed as failure:
            raise logins.refuse("", client.origin, failure.text) from None
    await _log_in(client, partial(logins.finish_scram, exchange, token, client.origin))
    return exchange.signature


async def _log_in(client: Client, check: Callable[[Entered], None]) -> None:
    checked: Signal[Principal | LoginFailed] = Signal()

    def entered(outcome: Principal | LoginFailed) -> None:
        # An order to close the role's connections may come before this flow's next step.
        if isinstance(outcome, Principal):
            client.before_logout()
            client.principal = outcome
        checked.fire(outcome)

    check(entered)
    outcome = await checked
    if isinstance(outcome, LoginFailed):
        raise outcome
    client.login, client.is_login_unframed = None, False


HANDLERS = [
    Handler(SASL_HANDSHAKE, handshake, needs_login=False),
    Handler(SASL_AUTHENTICATE, authenticate, needs_login=False),
]
