"""Reads a bucket's lifecycle configuration into the rules by which the store expires objects.

Source: Amazon S3 User Guide, "Lifecycle configuration elements".
"""

from datetime import UTC, datetime
from email.utils import formatdate
from urllib.parse import quote

from anel.doors.aws.s3 import xml
from anel.doors.aws.s3.errors import S3Error, invalid, malformed, not_built
from anel.doors.aws.s3.metadata import tags_among
from anel.doors.aws.shapes import Json
from anel.doors.kit.objects.records import DAY_MS, Object, Rule

LISTS = ("Rule", "Tag", "Transition", "NoncurrentVersionTransition")
_RULES_MAX, _ID_CHARS_MAX = 1_000, 255  # As at AWS.
_DAYS_MAX = 1_000_000  # The date must stay before the year 10,000.
_ABORT = "AbortIncompleteMultipartUpload"
_NONCURRENT, _MARKERS = "NoncurrentVersionExpiration", "ExpiredObjectDeleteMarker"
_KEPT, _KEPT_MAX = "NewerNoncurrentVersions", 100  # As at AWS.
_ACTIONS = ("Expiration", _ABORT, _NONCURRENT, "NoncurrentVersionTransition")
_CRITERIA = {"Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"}


def rules_in(configuration: Json) -> tuple[Rule, ...]:
    """Check all rules, and return the enabled ones."""
    given = list(map(xml.members, configuration.get("Rule", ())))
    if not 1 <= len(given) <= _RULES_MAX:
        raise malformed(f"it needs 1 to {_RULES_MAX} of Rule")
    rules = list(map(_rule, given))
    ids = [rule.id for rule in rules if rule.id]
    if len(set(ids)) < len(ids) or any(len(each) > _ID_CHARS_MAX for each in ids):
        raise invalid(
            f"The ID of a rule must be unique, with at most {_ID_CHARS_MAX} characters"
        )
    return tuple(
        r for r, members in zip(rules, given, strict=True) if members["Status"] == "Enabled"
    )


def add_missing_filters(configuration: Json) -> None:
    """Give an empty Filter to each rule without one, as MinIO's clients send them.

    Any unknown element may be a filter that is misspelt or misplaced. Such a rule stays as it is
    and is refused, since it would otherwise expire the whole bucket.
    """
    if configuration.keys() == {"Rule"}:
        for rule in map(xml.members, configuration["Rule"]):
            if rule.keys() <= {"ID", "Status", *_ACTIONS}:
                rule["Filter"] = ""


def expiration(found: Object) -> list[tuple[str, str]]:
    """Return the header that says when an object expires, if it does."""
    if found.expiry is None:
        return []
    at_ms, rule_id = found.expiry
    date = formatdate(at_ms // 1000, usegmt=True)
    return [("x-amz-expiration", f'expiry-date="{date}", rule-id="{quote(rule_id)}"')]


def _rule(members: Json) -> Rule:
    if xml.text(members, "Status") not in ("Enabled", "Disabled"):
        raise malformed("Status must be Enabled or Disabled")
    if "Transition" in members:
        raise not_built("A transition to another storage class")
    if not members.keys() & _ACTIONS:
        raise S3Error("InvalidRequest", "At least one action needs to be specified in a rule")
    criteria = _criteria(members)
    expiry = xml.members(members.get("Expiration", ""))
    if len(expiry) > 1:
        raise malformed("Expiration takes one of Date, Days and ExpiredObjectDeleteMarker")
    abort = xml.members(members[_ABORT]) if _ABORT in members else None
    if abort is not None and criteria.keys() - {"Prefix"}:
        raise S3Error("InvalidRequest", f"{_ABORT} cannot be specified with tags or sizes.")
    removes_markers = xml.text(expiry, _MARKERS, "false").strip().lower()
    if removes_markers not in ("true", "false"):
        raise malformed(f"{_MARKERS} must be true or false")
    if removes_markers == "true" and "Tag" in criteria:
        raise S3Error("InvalidRequest", f"{_MARKERS} cannot be specified with tags.")
    noncurrent_after_ms, noncurrent_kept = _noncurrent(members)
    sizes = {
        name: xml.integer(criteria, name) for name in criteria if name.startswith("Object")
    }
    return Rule(
        id=xml.text(members, "ID", ""),
        prefix=xml.text(criteria, "Prefix", ""),
        tags=tags_among(criteria),
        size_above=sizes.get("ObjectSizeGreaterThan", -1),
        size_below=sizes.get("ObjectSizeLessThan"),
        expire_after_ms=_days_ms(expiry, "Days") if "Days" in expiry else None,
        expire_at_ms=_midnight_ms(xml.text(expiry, "Date")) if "Date" in expiry else None,
        abort_after_ms=None if abort is None else _days_ms(abort, "DaysAfterInitiation"),
        noncurrent_after_ms=noncurrent_after_ms,
        noncurrent_kept=noncurrent_kept,
        removes_markers=removes_markers == "true",
    )


def _noncurrent(rule: Json) -> tuple[int | None, int]:
    """Return how long a rule keeps noncurrent versions, and how many it keeps regardless."""
    if _NONCURRENT not in rule:
        return None, 0
    members = xml.members(rule[_NONCURRENT])
    if not members.keys() <= {"NoncurrentDays", _KEPT}:
        raise malformed(f"{_NONCURRENT} takes only NoncurrentDays and {_KEPT}")
    kept = xml.integer(members, _KEPT) if _KEPT in members else 0
    if _KEPT in members and not 1 <= kept <= _KEPT_MAX:
        raise invalid(f"'{_KEPT}' must be a positive integer, at most {_KEPT_MAX}")
    if kept and "Filter" not in rule:
        raise S3Error("InvalidRequest", f"{_KEPT} needs a rule with a Filter.")
    return _days_ms(members, "NoncurrentDays"), kept


def _criteria(rule: Json) -> Json:
    """Return a lifecycle rule's filter criteria.

    Unknown criteria are refused, because ignoring one would delete too much.
    """
    if ("Prefix" in rule) == ("Filter" in rule):
        raise malformed("a rule needs either Filter or Prefix")
    if "Prefix" in rule:
        return {"Prefix": rule["Prefix"]}
    criteria = xml.members(rule["Filter"])
    if len(criteria) > 1:
        raise malformed("a Filter with several criteria needs And")
    criteria = xml.members(criteria.get("And", criteria))
    if not criteria.keys() <= _CRITERIA:
        raise malformed(f"a Filter takes only {', '.join(sorted(_CRITERIA))}")
    return criteria


def _days_ms(members: Json, name: str) -> int:
    days = xml.integer(members, name)
    if not 1 <= days <= _DAYS_MAX:
        raise invalid(f"'{name}' must be a positive integer, at most {_DAYS_MAX}")
    return days * DAY_MS


def _midnight_ms(text: str) -> int:
    try:
        date = datetime.fromisoformat(text.strip())
    except ValueError:
        raise malformed("Date must be in the format of ISO 8601") from None
    at_ms = int(date.replace(tzinfo=date.tzinfo or UTC).timestamp() * 1000)
    if at_ms % DAY_MS or at_ms < 0:
        raise invalid("'Date' must be at midnight GMT")
    return at_ms
