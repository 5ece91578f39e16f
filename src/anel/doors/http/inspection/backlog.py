"""Measures the ring's queues and consumer groups for /metrics and /backlog.

A node measures only when it is asked. Any node draws the console's charts, but only one exports
the metrics, so that Prometheus stores each series once.

While nodes disagree about who is alive, two may export them. Tracking the oldest message in a
queue's head would cost a read for each deletion, so the node searches from where it found the last
one.

The first search in a busy queue passes all messages that were deleted since the last purge, which
can take several measurements. With tens of thousands of queues, the nodes should divide the work.

Source: docs/design/health.md#the-backlog.
"""

import logging
from collections import deque
from functools import partial
from math import inf
from typing import NamedTuple

import msgspec

from anel.coordinator.fault import fault
from anel.doors.http.backend import InspectedHost
from anel.doors.http.metrics import Sample
from anel.doors.kit.backlog import FIGURES_PER_SLICE, Figure
from anel.doors.kit.ring import Ring, call
from anel.flow import Flow, Signal, next_turn
from anel.limits import BACKLOG_HISTORY_FIGURES_MAX
from anel.registry import DOORS, load
from anel.security.roles import Principal

_WAIT_MS = 2_000  # Then a request gets the previous figures; Prometheus gives up after 10 s.
_STALE_S = 600  # Older figures are not given out while new ones are measured.
_REST_MS = 1_000  # Between two measurements.
_REST_MS_PER_FIGURE = 2  # About ten times what a figure costs.
_STEP_MS, _STEPS = 5_000, 60
_HELD_MS = 65_000  # A chart holds a value until the next scrape, which is a minute by default.
_LINES = 5
_FAILED = Figure("", (), None)  # Stands for objects that could not even be listed.

_log = logging.getLogger("anel.http")


class Line(msgspec.Struct):
    """One series in a chart of the backlog.

    `path` names the measured object's page in /data. A value is null where nothing was
    measured.
    """

    label: str
    path: list[str]
    values: list[float | None]


class Chart(msgspec.Struct):
    """A chart of one metric's highest series; `count` is the total number of its series."""

    name: str
    count: int
    lines: list[Line]


class Report(msgspec.Struct):
    """The answer of /backlog; step i ends at `start_ms + i * step_ms`.

    The last step is the time of the latest measurement, which began `age_ms` ago.
    """

    start_ms: int
    step_ms: int
    charts: list[Chart]
    unmeasured: int
    age_ms: int


class _Charted(NamedTuple):
    metric: str
    view: str
    state: tuple[
        str, ...
    ] = ()  # The last label, if only some of the metric's series are drawn.

    def draws(self, figure: Figure) -> bool:
        return figure.metric == self.metric and (
            not self.state or figure.labels[-1:] == self.state
        )

    def line(self, figure: Figure, values: list[float | None]) -> Line:
        names = figure.labels[: len(figure.labels) - len(self.state)]
        return Line(" on ".join(names), [self.view, names[0]], values)


_CHARTS = {
    "depth": _Charted("anel_queue_messages", "sqs", ("waiting",)),
    "age": _Charted("anel_queue_oldest_age_seconds", "sqs"),
    "lag": _Charted("anel_consumer_lag", "groups"),
}
type _Values = dict[tuple[str, tuple[str, ...]], float | None]


class Backlog:
    """Measures the ring's backlog on demand, and keeps the last few minutes of figures."""

    def __init__(self, host: InspectedHost) -> None:
        self._host = host
        self._backend = host.backend
        self._figures: list[Figure] = []
        self._measured_ns: int | None = None
        self._next_ns = 0
        self._waiters: list[Signal[None]] | None = None  # None unless a measurement is running.
        self._history: deque[tuple[int, _Values]] = deque(maxlen=_STEPS + 1)

    async def samples(self, who: Principal) -> list[Sample]:
        """Return the backlog metrics that a role may see; empty unless this node exports them."""
        if not self._is_exporter():
            return []
        await self._refresh()
        figures, staleness_s = self._figures, self._staleness_s()
        visible = await self._visible(figures, who)
        known: list[Sample] = [
            (each.metric, each.labels, each.value) for each in visible if each.value is not None
        ]
        return [
            *known,
            ("anel_backlog_staleness_seconds", "", staleness_s),
            ("anel_backlog_unmeasured", "", len(visible) - len(known)),
            ("anel_backlog_hidden", "", len(visible) < len(figures)),
        ]

    async def report(self, who: Principal) -> Report:
        """Return the charts of what a role may see."""
        await self._refresh()
        figures = await self._visible(self._figures, who)
        now_ms = self._backend.now_ms()
        end_ms = self._history[-1][0] if self._history else now_ms
        start_ms = end_ms - (_STEPS - 1) * _STEP_MS
        steps = [self._values_at(start_ms + step * _STEP_MS) for step in range(_STEPS)]
        charts = []
        for name, charted in _CHARTS.items():
            drawn = sorted(filter(charted.draws, figures), key=lambda each: -(each.value or 0))
            lines = [
                charted.line(each, [values.get((each.metric, each.labels)) for values in steps])
                for each in drawn[:_LINES]
            ]
            charts.append(Chart(name, len(drawn), lines))
        unmeasured = sum(each.value is None for each in figures)
        return Report(start_ms, _STEP_MS, charts, unmeasured, max(now_ms - end_ms, 0))

    def _is_exporter(self) -> bool:
        """Return whether this node is the one that exports the backlog metrics.

        The live node with the lowest port does, so that it is the first process of its machine.
        """
        places = [each for each in self._backend.places("http") if each.is_up]
        first = min(places, key=lambda each: (each.bus_port, each.node), default=None)
        return first is not None and first.is_self

    async def _visible(self, figures: list[Figure], who: Principal) -> list[Figure]:
        visible: list[Figure] = []
        for start in range(0, len(figures), FIGURES_PER_SLICE):
            if start:
                await next_turn(self._backend)
            some = figures[start : start + FIGURES_PER_SLICE]
            visible += (each for each in some if each.is_visible_to(who))
        return visible

    def _values_at(self, time_ms: int) -> _Values:
        recent = (v for at, v in reversed(self._history) if 0 <= time_ms - at <= _HELD_MS)
        return next(recent, {})

    async def _refresh(self) -> None:
        """Measure unless the figures are fresh, and wait a moment for the result."""
        if self._waiters is None:
            if self._backend.now_ns() < self._next_ns:
                return
            self._waiters = []
            Flow(self._backend, self._measure)
        waiters, ended = self._waiters, Signal[None]()
        waiters.append(ended)
        timer = self._backend.set_timer(_WAIT_MS, partial(ended.fire, None))
        await ended
        timer.cancel()
        waiters.remove(ended)
        if self._waiters is waiters and self._staleness_s() > _STALE_S:
            self._figures = [_FAILED]

    def _staleness_s(self) -> float:
        if self._measured_ns is None:
            return inf
        return round((self._backend.now_ns() - self._measured_ns) / 1e9, 3)

    async def _measure(self) -> None:
        backend, figures = self._backend, []
        began_ns, began_ms = backend.now_ns(), backend.now_ms()
        for door in DOORS.values():
            for table, place in door.backlogs.items():
                if backend.table(*table.split(".")) is not None:
                    figures += await self._figures_from(place)
        self._figures, self._measured_ns = figures, began_ns
        self._next_ns = (
            backend.now_ns() + (_REST_MS + _REST_MS_PER_FIGURE * len(figures)) * 10**6
        )
        self._remember(figures, began_ms)
        waiters, self._waiters = self._waiters, None
        for waiter in waiters or ():
            waiter.fire(None)

    async def _figures_from(self, place: str) -> list[Figure]:
        try:
            # This imports the module without holding up the event loop.
            await call(partial(self._host.reach_door, "http", place.partition(":")[0]))
            figures: list[Figure] = await load(place)(Ring(self._backend))
        except Exception as error:  # noqa: BLE001 - The other doors' figures are still good.
            _log.info("measuring the backlog failed: %s", fault(error))
            return [_FAILED]
        return figures

    def _remember(self, figures: list[Figure], time_ms: int) -> None:
        """Add figures to the history, one set per chart step; drop old steps if it is too big."""
        history = self._history
        if history and history[-1][0] // _STEP_MS == time_ms // _STEP_MS:
            history.pop()
        while history and len(history) * len(figures) > BACKLOG_HISTORY_FIGURES_MAX:
            history.popleft()
        history.append((time_ms, {(each.metric, each.labels): each.value for each in figures}))
