"""/limits and the metrics of size limits, for the databases and buckets that a role may see."""

import msgspec

from anel.data.size_limits import Limitable, LimitChange, Policy
from anel.doors.http.metrics import Sample
from anel.doors.kit.backend import Backend
from anel.doors.kit.ring import Ring
from anel.errors import InvalidRequest, NotAuthorised
from anel.security.permissions import Kind, Permission, shown, table_path
from anel.security.roles import Principal


class LimitReport(msgspec.Struct):
    """One limit; see `anel.derived.limited.Limited`.

    Attributes:
        is_counting: This node is counting the rows, so its figures are estimates.
    """

    kind: Limitable
    name: str
    limit_bytes: int
    policy: Policy
    used_bytes: int
    lasting_bytes: int
    is_near: bool
    is_counting: bool


class _Order(msgspec.Struct, forbid_unknown_fields=True):
    kind: Limitable
    name: str
    limit_bytes: int
    policy: Policy | None = None


def reports(backend: Backend, who: Principal) -> list[LimitReport]:
    """List the limits, the one that is nearest to refusing writes first."""
    found = [
        LimitReport(
            each.kind,
            each.name,
            *each.limit,
            each.used_bytes,
            each.lasting_bytes,
            each.is_near,
            not each.count.is_complete,
        )
        for table in backend.size_limits.values()
        for each in table.by_name.values()
        if _may_see(who, each.kind, each.name)
    ]
    return sorted(found, key=lambda it: (-it.lasting_bytes / it.limit_bytes, it.kind, it.name))


def samples(backend: Backend, who: Principal) -> list[Sample]:
    return [
        (metric, (each.kind.value, each.name), value)
        for each in reports(backend, who)
        for metric, value in (
            ("anel_size_limit_bytes", each.limit_bytes),
            ("anel_size_used_bytes", each.used_bytes),
            ("anel_size_lasting_bytes", each.lasting_bytes),
        )
    ]


async def change(backend: Backend, who: Principal, body: bytes) -> None:
    from anel.doors.kit.objects.store import ObjectStore  # Not needed for a node's start.

    try:
        order = msgspec.json.decode(body, type=_Order)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise InvalidRequest(f"invalid limit: {error}") from error
    wanted = LimitChange(order.kind, order.name, order.limit_bytes, order.policy)
    # ALTER on the bucket alone would let its owner lift the limit.
    resource = table_path(*order.kind.table)
    if not who.may(Permission.ALTER, resource):
        raise NotAuthorised(f"{who.name} has no ALTER permission on {shown(resource)}")
    if order.kind is Limitable.DATABASE:
        await Ring(backend).change_limit(wanted)
    else:
        await ObjectStore(backend, bytes).change_limit(wanted)  # It draws no random bytes.


def _may_see(who: Principal, kind: Limitable, name: str) -> bool:
    """Databases have only numbers, and INFO tells every role their sizes."""
    return (
        kind is Limitable.DATABASE
        or who.may(Permission.SELECT, Kind.S3_BUCKET.path(name))
        or who.may(Permission.ALTER, table_path(*kind.table))
    )
