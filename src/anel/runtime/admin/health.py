"""What the status and the metrics say about a node's measurements and its verdict on the ring."""

from collections.abc import Iterator
from math import inf

from anel.doors.http.backend import CauseReport, HealthReport, LinkReport, MeasurementsReport
from anel.doors.http.metrics import Sample
from anel.env import short
from anel.node.health.verdict import Verdict
from anel.node.node import Node


def health_report(verdict: Verdict) -> HealthReport:
    return HealthReport(
        state=str(verdict.state),
        effect=verdict.effect,
        since_seconds=round(verdict.since_s),
        causes=[
            CauseReport(
                each.text,
                each.remedy,
                [node.hex() for node in each.absent],
                each.splits_ring,
                each.page,
            )
            for each in verdict.findings
        ],
    )


def measurements_report(node: Node) -> MeasurementsReport:
    monitor = node.health.monitor
    return MeasurementsReport(
        fsync_ms=round(monitor.disk.longest_ns / 1e6, 3),
        free_inodes=monitor.free_inodes,
        leaderless_groups=monitor.own.leaderless,
        failed_share=round(monitor.failures.share, 6),
        links=_links(node),
    )


def _links(node: Node) -> list[LinkReport]:
    round_trips, links = node.requests.round_trips.by_peer, node.membership.detector.links
    return [
        LinkReport(
            peer.hex(),
            round(round_trips[peer].mean_ns / 1e6, 3) if peer in round_trips else None,
            links.loss(peer),
        )
        for peer in node.membership.live_peers()
    ]


def health_measures(node: Node) -> Iterator[Sample]:
    measured = measurements_report(node)
    yield "anel_health", "", node.health.verdict().state
    yield "anel_detoured", "", bool(node.health.detour.reason)
    yield "anel_fsync_seconds", "", measured.fsync_ms / 1000
    yield "anel_groups_leaderless", "", measured.leaderless_groups
    inodes = measured.free_inodes
    yield "anel_disk_free_inodes", "", inf if inodes is None else inodes
    relays = node.health.relays
    yield "anel_links_relayed", "", len(relayed := relays.in_use())
    yield "anel_link_route_changes_total", "", relays.changes
    for peer, helper in relayed.items():
        yield "anel_link_relayed", (short(peer), short(helper)), 1
    # The worst link only, since a series for each pair of nodes would be too many.
    round_trips_ms = (link.round_trip_ms or 0 for link in measured.links)
    yield "anel_link_round_trip_seconds", "", max(round_trips_ms, default=0) / 1000
    yield "anel_link_loss", "", max((link.loss for link in measured.links), default=0)
