"""The account of deleted space: what still takes a node's disk, at which stage, and why.

No figure here counts as free space, or decides anything. See docs/design/space.md.

The figures are inexact. The purge's comes from a sample. A sweep's counts every part as a full MiB,
and is unknown after a restart. Small values that only RocksDB's own compactions remove have no
figure, and neither have the commit log, the Raft logs, and files that local backups or twins keep.
"""

from collections.abc import Iterator
from typing import get_args

from anel.doors.http.backend import DeletedReport
from anel.env import short
from anel.limits import MIB
from anel.node.node import Node
from anel.printable import bytes_text
from anel.storage.space.waiting import Stage, StageName, Waiting

_NOTABLE_BYTES = MIB  # Any ring in use has less than this on its way out.


def account_of(node: Node) -> list[Waiting]:
    """List what waits at each stage, in the order in which deleted data passes them."""
    found = [each for job in node.jobs if isinstance(job, Stage) for each in job.waiting()]
    if node.unowned_rows.waiting_for and not node.unowned_rows.is_clean:
        reason = f"they are removed here after a wait for {node.unowned_rows.waiting_for}"
        found.append(Waiting("handover", None, "rows that other nodes now own", reason))
    used_bytes = node.store.disk_bytes()  # Estimates know nothing of compression.
    return [
        each._replace(size_bytes=each.size_bytes and min(each.size_bytes, used_bytes))
        for each in sorted(found, key=lambda each: get_args(StageName).index(each.stage))
        if each.size_bytes != 0
    ]


def deleted_reports(node: Node) -> list[DeletedReport]:
    is_alone = len(node.ring.members) < 2
    where = "" if is_alone else f" on node {short(node.settings.node)}"
    return [
        DeletedReport(each.stage, each.size_bytes, f"{_amount(each)}{where}: {each.reason}")
        for each in account_of(node)
        if each.size_bytes is None or each.size_bytes >= _NOTABLE_BYTES
    ]


def _amount(waiting: Waiting) -> str:
    if waiting.size_bytes is None:
        return waiting.what
    precision = "up to" if waiting.is_upper_bound else "about"
    return f"{precision} {bytes_text(waiting.size_bytes)} of {waiting.what}"


def deleted_measures(node: Node) -> Iterator[tuple[str, str, float]]:
    sizes = {each.stage: each.size_bytes for each in account_of(node)}
    for stage in get_args(StageName):
        if stage not in ("downloads", "handover"):  # These know no size.
            yield "anel_deleted_bytes", stage, sizes.get(stage) or 0
