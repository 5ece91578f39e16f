"""A request's trace as the arrows of a sequence diagram, timed from the request's start."""

from collections.abc import Mapping

import msgspec

from anel.coordinator.tracing import TraceStep
from anel.doors.kit.activity import TraceReport

CLIENT = "client"


class Arrow(msgspec.Struct):
    """One arrow of a sequence diagram: a message, or local work if both ends are the same.

    A time that was not measured is null.
    """

    source: str = msgspec.field(name="from")
    target: str = msgspec.field(name="to")
    kind: str
    label: str
    sent_us: int | None
    received_us: int | None


def diagram(report: TraceReport, names: Mapping[str, str]) -> dict[str, object]:
    """Return a traced request as JSON fields, with the diagram's arrows under `steps`.

    Args:
        names: Each node's display name, by id.
    """
    request = report.request
    coordinator = request.node

    def arrow_of(step: TraceStep) -> Arrow:
        label = step.label
        if step.about:
            label += f" for {names.get(step.about.hex(), 'a former node')}"
        return Arrow(
            step.source.hex() or coordinator,
            step.target.hex() or coordinator,
            step.kind,
            label,
            None if step.start_us is None else step.start_us - report.started_us,
            None if step.end_us is None else step.end_us - report.started_us,
        )

    outcome = request.error or "Reply"
    arrows = [
        Arrow(CLIENT, coordinator, "request", request.operation, None, 0),
        *map(arrow_of, report.steps),
        Arrow(coordinator, CLIENT, "reply", outcome, request.duration_us, None),
    ]
    arrows.sort(key=_time_us)
    return msgspec.structs.asdict(request) | {"steps": arrows, "omitted_steps": report.omitted}


def _time_us(arrow: Arrow) -> int:
    return (arrow.received_us or 0) if arrow.sent_us is None else arrow.sent_us
