"""A bucket's CORS rules: which web pages may use it, and what browsers are told about that.

Source: Amazon S3 User Guide, "Using cross-origin resource sharing"; WHATWG, "Fetch", section 3.3.
"""

import re
from collections.abc import Sequence

import msgspec

from anel.config.declaration import DeclaredCorsRule
from anel.doors.aws.errors import shown
from anel.doors.aws.s3 import xml
from anel.doors.aws.s3.errors import S3Error, malformed
from anel.doors.aws.shapes import Json
from anel.doors.kit.objects.records import Bucket

LISTS = ("CORSRule", "AllowedHeader", "AllowedMethod", "AllowedOrigin", "ExposeHeader")
_METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE")
_RULES_MAX = 100  # As at AWS.
_DEFAULT_PORTS = {"http": ":80", "https": ":443"}
_VARY = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"


def check(configuration: Json) -> None:
    if not 1 <= len(configuration.get("CORSRule", ())) <= _RULES_MAX:
        raise malformed(f"it needs 1 to {_RULES_MAX} of CORSRule")
    for rule in map(xml.members, configuration["CORSRule"]):
        if not {"AllowedMethod", "AllowedOrigin"} <= rule.keys():
            raise malformed("a rule needs AllowedMethod and AllowedOrigin")
        if "MaxAgeSeconds" in rule:
            xml.integer(rule, "MaxAgeSeconds")
        for name in LISTS[1:]:
            for value in rule.get(name, ()):
                if not isinstance(value, str):
                    raise malformed(f"{name} must be text")
                if value.count("*") > 1 or (name == "AllowedMethod" and value not in _METHODS):
                    raise S3Error("InvalidRequest", f"Invalid {name} in CORS: '{shown(value)}'")


def rules_of(bucket: Bucket) -> list[Json]:
    return list(msgspec.json.decode(bucket.documents.get("cors", b"{}")).get("CORSRule", ()))


def declared_rule(rule: DeclaredCorsRule) -> Json:
    """Return a rule of the node's settings as PutBucketCors would store it."""
    members = {
        "AllowedOrigin": rule.origins,
        "AllowedMethod": [each.upper() for each in rule.methods],
        "AllowedHeader": list(rule.headers),
        "ExposeHeader": list(rule.expose_headers),
        "MaxAgeSeconds": str(rule.max_age_s),
    }
    return {name: value for name, value in members.items() if value}


def shared_rules(origins: list[str]) -> list[Json]:
    """Return the rules that the setting `aws.cors_origins` adds to those of every bucket."""
    return [declared_rule(DeclaredCorsRule(origins))] if origins else []


def grant(
    rules: Sequence[Json], origin: str, method: str, header_names: Sequence[str] = ()
) -> list[tuple[str, str]]:
    """Return the headers of the first rule that allows a request; none if no rule does."""
    for rule in rules:
        origins, allowed_headers = rule["AllowedOrigin"], rule.get("AllowedHeader", ())
        if (
            method in rule["AllowedMethod"]
            and _matches_origin(origins, origin)
            and all(_matches(allowed_headers, name) for name in header_names)
        ):
            headers = {
                "Allow-Origin": "*" if "*" in origins else origin,
                "Allow-Credentials": "" if "*" in origins else "true",
                "Allow-Methods": ", ".join(rule["AllowedMethod"]),
                "Allow-Headers": ", ".join(header_names),
                "Expose-Headers": ", ".join(rule.get("ExposeHeader", ())),
                "Max-Age": rule.get("MaxAgeSeconds", "").strip(),
            }
            given = [(f"Access-Control-{name}", text) for name, text in headers.items() if text]
            return [*given, ("Vary", _VARY)]
    return []


def _matches_origin(patterns: Sequence[str], origin: str) -> bool:
    """A rule may name the scheme's default port, which browsers leave out."""
    if _matches(patterns, origin):
        return True
    port = _DEFAULT_PORTS.get(origin.partition(":")[0])
    if port is None or re.search(r":[0-9]+$", origin):
        return False
    return _matches([each for each in patterns if each.endswith(port)], origin + port)


def _matches(patterns: Sequence[str], text: str) -> bool:
    text = text.lower()
    for pattern in patterns:
        start, star, end = pattern.lower().partition("*")
        if text == start + end or (
            star and text.startswith(start) and text[len(start) :].endswith(end)
        ):
            return True
    return False
