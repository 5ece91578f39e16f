"""Finds the bucket in the URLs of S3's clients, which may have it in the host name or in the path.

A URL alone does not tell: any host may be an endpoint, and any label a bucket. So the bucket and the
key are taken from each call's parameters. The handlers are for botocore's events.
"""

import re
from contextvars import ContextVar
from typing import Any
from urllib.parse import quote, unquote, urlsplit

_AWS_HOST = re.compile(r"(?:(?P<bucket>.+)\.)?s3[.-].*")
_NAMES = "anel_names"  # The key of (bucket, key) in the context of botocore's call.
_path = ContextVar[str]("anel_s3_path", default="/")


class S3Urls:
    """Learns from the clients of this process how their URLs map to paths at the ring."""

    def __init__(self) -> None:
        # By host and port: what its paths start with, and what replaces that at the ring.
        self._prefixes: dict[str, tuple[str, str]] = {}
        self.hosts: set[str] = set()

    def note_parameters(
        self, params: dict[str, Any], context: dict[str, Any], **_: object
    ) -> None:
        context[_NAMES] = params.get("Bucket"), params.get("Key")

    def note_request(self, request: Any, **_: object) -> None:
        """Prepare `path_of_request`: not every botocore gives `before-send` the call's context."""
        _path.set("/" + "/".join(quote(name, safe="/~") for name in _names(request)))

    def note_signature(self, request: Any, **_: object) -> None:
        """Remember the shape of a URL, in case that it is presigned and fetched by other code."""
        parts, names = urlsplit(request.url), _names(request)
        if not names:
            return
        bucket, path = names[0], unquote(parts.path)
        before_key = path.removesuffix(f"/{names[1]}") if names[1:] else path.rstrip("/")
        if before_key.endswith(f"/{bucket}"):
            self._prefixes[parts.netloc] = before_key.removesuffix(f"/{bucket}"), ""
        else:
            self._prefixes[parts.netloc] = before_key, f"/{bucket}"
        self.hosts.add(parts.hostname)

    def path_of_request(self) -> str:
        """Return the path at the ring of the request that this thread or task is about to send."""
        return _path.get()

    def path_of_signed(self, url: str) -> str | None:
        """Return a URL's path at the ring, or None if no client has signed one for its host."""
        parts = urlsplit(url)
        old, new = self._prefixes.get(parts.netloc, (None, ""))
        if old is None or not parts.path.startswith(old):
            return None
        return new + parts.path.removeprefix(old)


def path_at_aws(url: str) -> str | None:
    """Return the path at the ring for a URL of AWS, or None if it is not one of S3."""
    parts = urlsplit(url)
    host = _AWS_HOST.fullmatch(parts.hostname or "")
    return host and (f"/{host['bucket']}" if host["bucket"] else "") + parts.path


def _names(request: Any) -> list[str]:
    return [name for name in request.context.get(_NAMES, ()) if name]
