"""`anel limit`: lists and sets the size limits of Redis databases and buckets."""

from typing import Any

import click

from anel.cli.options import contact_option, data_option, json_option, ring_at
from anel.cli.screen import emit, table_text
from anel.printable import bytes_text, size_in

_POLICIES = ("noeviction", "allkeys-lru", "volatile-lru")


@click.command()
@click.argument("kind", type=click.Choice(("database", "bucket")), required=False)
@click.argument("name", required=False)
@click.argument("size", required=False)
@click.option(
    "--policy",
    type=click.Choice(_POLICIES),
    help="Which keys a database evicts at its limit. Default: as before, at first noeviction.",
)
@data_option
@contact_option
@json_option
def limit(
    kind: str | None,
    name: str | None,
    size: str | None,
    *,
    policy: str | None,
    data: str,
    contact: str | None,
    as_json: bool,
) -> None:
    """List the size limits, or set that of a Redis database or a bucket. SIZE 0 removes it.

    \b
    anel limit database 1 512MiB --policy allkeys-lru
    anel limit bucket photos 20GiB
    """
    if kind is None and policy is None:
        reports = ring_at(data, contact)[0].get("/limits")
    elif size is None:
        raise click.UsageError("give a kind, a name and a size: anel limit database 1 512MiB")
    elif (size_bytes := size_in(size)) is None:
        raise click.UsageError(
            f"invalid size {size!r}: use bytes, or a unit as in 512MiB or 2GiB"
        )
    else:
        order = {"kind": kind, "name": name, "limit_bytes": size_bytes, "policy": policy}
        reports = ring_at(data, contact)[0].change("POST", "/limits", order)
    emit(reports, as_json=as_json, text=lambda: limits_text(reports))


def limits_text(reports: list[dict[str, Any]]) -> str:
    if not reports:
        return "nothing has a size limit; `anel limit --help` says how to set one"
    rows = [
        (
            f"{each['kind']} {each['name']}",
            bytes_text(each["used_bytes"]),
            bytes_text(each["limit_bytes"]),
            f"{100 * each['used_bytes'] // each['limit_bytes']} %",
            each["policy"],
            "counting" if each["is_counting"] else "near its limit" * each["is_near"],
        )
        for each in reports
    ]
    return table_text(("name", "used", "limit", "share", "policy", ""), rows, right=(1, 2, 3))
