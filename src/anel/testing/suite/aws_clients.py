"""Sends all AWS requests to the ring, but for those that moto is left to answer.

Other processes find the ring in the environment. In this process, botocore keeps AWS's own
addresses, which moto recognizes and tests expect in URLs, and each request is diverted as it is sent.
That relies on botocore's event `before-send`. The environment alone would also take every service
away from moto.
"""

import os
import socket
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from http.client import HTTPConnection
from importlib import import_module
from importlib.util import find_spec
from typing import Any
from unittest.mock import patch
from urllib.parse import urlsplit

from anel.testing.aws.environment import exported, variables_for
from anel.testing.free_ports import HOST, is_loopback, is_ring_address
from anel.testing.suite.s3_urls import S3Urls, path_at_aws

# Suites create functions and assume roles, which Anel's Lambda and STS cannot do.
SERVICES_DEFAULT = ("dynamodb", "dynamodbstreams", "s3", "sns", "sqs")

_EVENT_NAMES = {"dynamodbstreams": "dynamodb-streams"}
_DOMAINS = (".amazonaws.com", ".amazonaws.com.cn", ".aws")
_NO_OTHER_KEYS = {
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "AWS_CONFIG_FILE": os.devnull,
    "BOTO_CONFIG": os.devnull,
    "AWS_CREDENTIAL_FILE": None,
    "AWS_WEB_IDENTITY_TOKEN_FILE": None,
    "AWS_CONTAINER_CREDENTIALS_FULL_URI": None,
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": None,
}


def is_moto_active() -> bool:
    stubber = getattr(sys.modules.get("moto.core.models"), "botocore_stubber", None)
    return bool(getattr(stubber, "enabled", False))


def _is_aws_host(host: str) -> bool:
    return host.lower().rstrip(".").endswith(_DOMAINS)


def _refuse(what: str) -> None:
    raise ConnectionRefusedError(f"refused a connection to {what}")


@contextmanager
def aws_diverted(
    url: str, services: Sequence[str], refuse: Callable[[str], None] = _refuse
) -> Iterator[None]:
    """Send `services` to `url` in any case, and other services unless moto answers them.

    Args:
        refuse: Raises OSError for a client that cannot be diverted; it is told which.
    """
    variables = {**variables_for(url), **_NO_OTHER_KEYS, **_without_proxy(HOST, *_DOMAINS)}
    s3_urls = S3Urls()
    with exported(variables), ExitStack() as patches:
        if find_spec("botocore"):
            _divert_botocore(url, services, s3_urls, patches)
        if find_spec("boto3"):
            _avoid_crt(patches)
        if find_spec("requests") and "s3" in services:
            _divert_presigned_urls(url, s3_urls, patches)
        _guard(s3_urls, refuse, patches)
        yield


def _without_proxy(*hosts: str) -> dict[str, str]:
    """Return the variables that make clients look these hosts up themselves, where `_guard` sees it."""
    before = os.getenv("no_proxy") or os.getenv("NO_PROXY")
    value = "*" if before == "*" else ",".join(filter(None, (before, *hosts)))
    return {"no_proxy": value, "NO_PROXY": value}


def _guard(s3_urls: S3Urls, refuse: Callable[[str], None], patches: ExitStack) -> None:
    """Stop the clients that have no hook, as they look up a host or ask a proxy for a tunnel."""
    look_up, set_tunnel = socket.getaddrinfo, HTTPConnection.set_tunnel

    def check(host: str | bytes | None) -> None:
        name = host.decode() if isinstance(host, bytes) else host or ""
        if _is_aws_host(name) or (name in s3_urls.hosts and not is_loopback(name)):
            refuse(f"AWS at {name}: use boto3, or the address in AWS_ENDPOINT_URL")

    def look_up_checked(host: Any, *rest: Any, **more: Any) -> Any:
        check(host)
        return look_up(host, *rest, **more)

    def set_tunnel_checked(self: HTTPConnection, host: str, *rest: Any, **more: Any) -> None:
        check(host.partition(":")[0])
        set_tunnel(self, host, *rest, **more)

    patches.enter_context(patch.object(socket, "getaddrinfo", look_up_checked))
    patches.enter_context(patch.object(HTTPConnection, "set_tunnel", set_tunnel_checked))


def _point_at(request: Any, url: str, path: str | None) -> None:
    """Point a request of botocore or `requests` at the ring, with another path if one is given."""
    parts = urlsplit(request.url)
    request.url = url + parts._replace(scheme="", netloc="", path=path or parts.path).geturl()
    request.headers.pop("Host", None)  # The signer of AWS's CRT library sets it.


def _is_at_a_ring(url: str) -> bool:
    """Return whether a URL needs no diversion, such as that of the fixture `anel_aws`."""
    parts = urlsplit(url)
    return is_ring_address(parts.hostname or "", parts.port)


def _avoid_crt(patches: ExitStack) -> None:
    """Make boto3 transfer files through botocore; AWS's C library would connect by itself."""
    transfer = import_module("boto3.s3.transfer")
    if hasattr(transfer, "_should_use_crt"):
        patches.enter_context(patch.object(transfer, "_should_use_crt", lambda _: False))


def _divert_botocore(
    url: str, services: Sequence[str], s3_urls: S3Urls, patches: ExitStack
) -> None:
    def divert(request: Any, event_name: str, **_: object) -> None:
        if not _is_at_a_ring(request.url):
            path = s3_urls.path_of_request() if event_name.split(".")[1] == "s3" else None
            _point_at(request, url, path)

    def divert_unless_local(request: Any, **more: Any) -> None:
        if not is_loopback(urlsplit(request.url).hostname or ""):
            divert(request, **more)

    # botocore calls a service's own handlers before moto's, which ignores the ring's address. It
    # sends the request only if no handler has answered, and then to where the last one points it.
    handlers = import_module("botocore.handlers")
    added: list[tuple[object, ...]] = [
        *((f"before-send.{_EVENT_NAMES.get(name, name)}", divert) for name in services),
        ("before-send", divert_unless_local, handlers.REGISTER_LAST),
        ("before-parameter-build.s3", s3_urls.note_parameters),
        # Signing may send requests of its own, so this comes after it.
        ("request-created.s3", s3_urls.note_request, handlers.REGISTER_LAST),
    ]
    if "s3" in services:
        added.append(("before-sign.s3", s3_urls.note_signature))
    for each in added:
        handlers.BUILTIN_HANDLERS.append(each)
        patches.callback(handlers.BUILTIN_HANDLERS.remove, each)
    patches.enter_context(patch("botocore.endpoint.get_environ_proxies", lambda _: {}))

    provider = getattr(
        import_module("botocore.configprovider"), "ConfiguredEndpointProvider", None
    )
    if provider is not None:  # Older versions do not read endpoints from the environment.
        provide: Callable[[object], str | None] = provider.provide

        def provide_others(self: object) -> str | None:
            return None if (found := provide(self)) == url else found

        patches.enter_context(patch.object(provider, "provide", provide_others))


def _divert_presigned_urls(url: str, s3_urls: S3Urls, patches: ExitStack) -> None:
    """Send the package `requests` to the ring for S3's URLs, unless the test mocks them itself."""
    requests = import_module("requests")
    send, send_unmocked = requests.Session.send, requests.adapters.HTTPAdapter.send

    def path_at_ring(session: Any, original: str) -> str | None:
        path = s3_urls.path_of_signed(original)
        if is_moto_active():
            is_aws = _is_aws_host(urlsplit(original).hostname or "")
            return path or (path_at_aws(original) if is_aws else None)
        return (
            path if path and type(session.get_adapter(original)).send is send_unmocked else None
        )

    def send_diverted(self: object, request: Any, **options: Any) -> Any:
        if (path := path_at_ring(self, request.url)) and not _is_at_a_ring(request.url):
            _point_at(request, url, path)
            options["proxies"] = {}
        return send(self, request, **options)

    patches.enter_context(patch.object(requests.Session, "send", send_diverted))
