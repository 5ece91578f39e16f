"""What the status and the metrics say about healing, and the order that suspends it."""

from collections.abc import Iterator
from datetime import UTC, datetime
from math import ceil

from anel.doors.http.backend import HealingReport, Suspended
from anel.doors.http.forecast import ForecastReport, LossReport, forecast_of
from anel.env import short
from anel.errors import RequestFailed, RequestRefused
from anel.node.node import Node
from anel.printable import duration_text


def suspend_healing(node: Node, seconds: int, done: Suspended) -> None:
    """Suspend healing in the whole ring for some seconds from now on; 0 ends a suspension."""
    until_ms = 1000 * (ceil(node.env.wall_us() / 1e6) + seconds) if seconds else 0

    def decided(error: RequestRefused | RequestFailed | None) -> None:
        done(error or (_time_text(until_ms) if until_ms else ""))

    node.healing.suspend(until_ms, decided)


def healing_report(node: Node) -> HealingReport:
    report = HealingReport()
    if not node.ring.is_formed:
        return report
    if _suspended_s(node):
        report.suspended_until = _time_text(node.ring.view.heals_from_ms)
        report.notes.append(
            f"healing is suspended until {report.suspended_until}, or until `anel ring "
            "--resume-healing`"
        )
    dead, in_s, obstacle = node.healing.outlook()
    if not dead:
        report.forecast = _forecast_report(node)
        return report
    report.nodes, report.obstacle = [each.hex() for each in dead], str(obstacle or "")
    rows = "the rows of " + " and ".join(f"node {short(each)}" for each in dead)
    if obstacle:
        report.cause = obstacle.cause.value
        report.notes.append(f"the ring does not copy {rows} to other nodes: {obstacle}")
    else:
        report.begins_in_seconds = in_s
        when = f"in {duration_text(in_s)}" if in_s > 1 else "now"
        report.notes.append(f"the ring begins to copy {rows} to other nodes {when}")
    return report


def _forecast_report(node: Node) -> ForecastReport | None:
    forecast = node.health.forecast
    losses = [
        LossReport(lost.hex())
        if why is None
        else LossReport(lost.hex(), why.cause.value, why.keyspace, why.text, why.remedy)
        for lost, why in forecast.losses().items()
    ]
    return forecast_of(losses, len(forecast.holders())) if losses else None


def healing_measures(node: Node) -> Iterator[tuple[str, str, float]]:
    is_formed = node.ring.is_formed
    yield "anel_nodes_out", "", len(node.ring.view.out) if is_formed else 0
    yield "anel_healing_blocked", "", bool(node.healing.obstacle)
    obstacle = node.health.forecast.own_loss()
    yield "anel_would_not_heal", obstacle.cause.value if obstacle else "", bool(obstacle)
    yield "anel_healing_suspended_seconds", "", _suspended_s(node) if is_formed else 0


def _suspended_s(node: Node) -> float:
    return max(0.0, node.ring.view.heals_from_ms / 1e3 - node.env.wall_us() / 1e6)


def _time_text(wall_ms: int) -> str:
    return f"{datetime.fromtimestamp(wall_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"
