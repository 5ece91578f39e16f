"""Who may ask: requests that a foreign web page made a browser send are refused.

A page of another site can make a browser talk to a node that it reaches, by a form or by pointing a
name of its own there (DNS rebinding). So every request must have an IP address or a name of this
node as its host, and one that changes something must not come from another origin.

Source: CORRECTNESS 24.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache
from ipaddress import ip_address


class Gate:
    """The hosts under which one node answers.

    Args:
        names: Its host names; *.NAME stands for any below NAME, as in certificates.
    """

    def __init__(self, names: Iterable[str]) -> None:
        self._own = {name.lower(): None for name in ("localhost", *names)}

    def refusal_of_host(self, headers: Mapping[str, str]) -> str:
        """Say why a request's Host is refused; empty when it is not."""
        host = headers.get("host")
        if host is None:
            return ""  # HTTP/1.0: a load balancer's check perhaps, but no browser.
        name = _name_of(host)
        any_beside = f"*.{name.partition('.')[2]}"
        if name in self._own or any_beside in self._own or _is_address(name):
            return ""
        shown = host[:100] or "empty"
        return (
            f"the Host header {shown!r} does not name this node; use its IP address, "
            "localhost, or a name in its certificate or in the setting `advertise` "
            "(protection against DNS rebinding)"
        )


def refusal_of_origin(headers: Mapping[str, str]) -> str:
    """Say why a request may not change anything; empty when it may."""
    origin = headers.get("origin")
    if origin is not None:
        _, _, asked_from = origin.partition("://")
        if asked_from.lower() != headers.get("host", "").lower():
            return f"the request comes from another site ({origin[:100]!r}); nothing was done"
    if headers.get("sec-fetch-site", "none") not in ("none", "same-origin"):
        return "the request comes from another site (Sec-Fetch-Site); nothing was done"
    return ""


def _name_of(host: str) -> str:
    """Return the name in a Host header without its port and brackets; empty for nonsense."""
    name, colon, port = host.lower().rpartition(":")
    if not colon or (host.startswith("[") and host.endswith("]")):
        name, port = host.lower(), ""
    if port and not (port.isascii() and port.isdecimal()):
        return ""
    if name.startswith("[") and name.endswith("]"):
        return name[1:-1]
    return "" if ":" in name else name


@lru_cache(maxsize=16)  # Parsing would take 2 % of the CPU of DynamoDB's GetItem.
def _is_address(name: str) -> bool:
    try:
        ip_address(name)
    except ValueError:
        return False
    return True
