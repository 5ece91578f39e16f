"""Whether the ring can do without a node's store, which has an unreadable file.

Source: CORRECTNESS 6.
"""

from anel.env import NodeId
from anel.membership.endpoint import Standing
from anel.node.health.monitor import Monitor
from anel.node.parts import NodeParts


def can_be_refilled(node: NodeParts, monitor: Monitor, member: NodeId) -> bool:
    """Return whether live, undamaged replicas hold all ranges of a member, as far as `node` sees.

    A refill needs all other members, so none may be away. Two nodes with unreadable files both keep
    their stores, since each sees the other's health report. A ring change is no obstacle, because
    it may be waiting for the very rows that cannot be read.
    """
    if not node.ring.is_formed or node.store.recovering or member not in node.ring.members:
        return False
    view, membership = node.ring.view, node.membership
    others = [each for each in node.ring.members if each != member]
    if not others or view.passed:
        return False
    for other in others:
        report = monitor.report_of(other)
        if report.fails_reads or report.lacks_parts or report.lacks_serial:
            return False
        endpoint = membership.endpoint(other)
        if (
            not endpoint
            or endpoint.standing is not Standing.ALIVE
            or membership.is_recovering(other)
        ):
            return False
    return node.refill.has_other_replicas(member)
