"""Decides which events are faults. It reads no clock and no file."""

from collections import Counter
from typing import NamedTuple

from tests.deployment.hour.timeline import NEW, OLD, STOP

# How late each load's timers may be, by docs/reference/timers.md.
REQUEST_S, WAKE_S, DUE_WORK_S = 0.75, 0.25, 1.25
JOB_S = WAKE_S + REQUEST_S  # A worker is woken, and then claims its job with a request.
BOUNDS_S = {
    "celery": {"request": REQUEST_S, "delivery": JOB_S, "countdown": JOB_S},
    "bullmq": {"request": REQUEST_S, "delivery": JOB_S, "delay": JOB_S},
    "cache": {"request": REQUEST_S, "expired event": DUE_WORK_S},
    "s3": {"request": REQUEST_S},
    "sqs": {"request": REQUEST_S, "delivery": WAKE_S, "delay": DUE_WORK_S},
    "kafka": {"request": REQUEST_S, "delivery": WAKE_S},
}
ROUNDING_S = 0.002  # The nodes and Node.js count whole milliseconds.
SILENCE_S = 30  # After this long, a timer is missing and a load is stuck.


class Fault(NamedTuple):
    at: float
    phase: str
    source: str
    text: str


class Validator:
    """Takes the events of a run, and calls `on_fault` with each fault at once.

    Attributes:
        counts: Of the events, by source, kind and phase.
        lateness_s: The greatest, by load, timer and phase.
        pending: The events that have set timers which have yet to fire, by load and item.
    """

    def __init__(self, timeline, on_fault):
        self.timeline = timeline
        self.faults = []
        self.counts = Counter()
        self.lateness_s = {}
        self.pending = {}
        self._on_fault = on_fault
        self._set, self._fired, self._written = {}, {}, {}
        self._found = set()

    def take(self, event):
        phase = self.timeline.phase(event.began, event.ended)
        self.counts[event.source, event.kind, phase] += 1
        item = event.source, event.subject
        match event.kind:
            case "written":
                self._written[item] = event
            case "found":
                self._found.add(item)
            case "set":
                self._set[item] = self.pending[item] = event
                self._check_timer(item)
            case "fired" if item in self._fired:
                first = self._set.get(item, self._fired[item])
                text = f"{event.subject} arrived again"
                self._fault_unless_stopped(event.source, text, first.began, event.ended)
            case "fired":
                self._fired[item] = event
                self._check_timer(item)
            case "answered":
                self._check_lateness(event, "request", event.began)
            case "error":
                self._fault_unless_stopped(
                    event.source, event.subject, event.began, event.ended
                )
            case "wrong":
                self.fault(event.source, event.subject, event.ended)
            case other:
                assert other in ("warning", "backup"), event

    def check_pending(self, now):
        """Give up on the timers that are long overdue."""
        for item, event in list(self.pending.items()):
            due = event.ended + event.delay_s
            if now > due + SILENCE_S:
                del self.pending[item]
                text = f"the {event.timer} of {event.subject} is missing after {SILENCE_S} s"
                latest = due + BOUNDS_S[event.source][event.timer]
                self._fault_unless_stopped(event.source, text, event.began, latest)

    def conclude(self, stopped):
        """Check that nothing was lost, and that every load worked until the instant `stopped`."""
        for load, timers in BOUNDS_S.items():
            if lost := self.lost(load):
                text = f"acknowledged writes that were not read back: {len(lost)}, first {lost[0].subject}"
                self.fault(load, text, lost[0].ended)
            if not self.counts[load, "written", OLD]:
                self.fault(load, "nothing was written before the upgrade", stopped)
            if not any(each.ended > stopped - SILENCE_S for each in self.written(load)):
                self.fault(load, f"nothing was written in the last {SILENCE_S} s", stopped)
            for timer in timers:
                if (load, timer, NEW) not in self.lateness_s:
                    self.fault(load, f"no {timer} was measured after the upgrade", stopped)

    def written(self, load):
        return [each for each in self._written.values() if each.source == load]

    def lost(self, load):
        return [each for each in self.written(load) if (load, each.subject) not in self._found]

    def fault(self, source, text, at):
        self.faults.append(Fault(at, self.timeline.phase(at, at), source, text))
        self._on_fault(self.faults[-1])

    def _fault_unless_stopped(self, source, text, began, ended):
        if self.timeline.phase(began, ended) != STOP:
            self.fault(source, text, ended)

    def _check_timer(self, item):
        # A consumer can get a message before its sender gets the acknowledgement.
        if item not in self._set or item not in self._fired:
            return
        self.pending.pop(item, None)
        start, fired = self._set[item], self._fired[item]
        early_s = start.began + start.delay_s - fired.ended
        if early_s > ROUNDING_S:
            text = f"the {start.timer} of {start.subject} was {early_s:.3f} s early"
            self.fault(start.source, text, fired.ended)
        self._check_lateness(fired, start.timer, min(start.ended + start.delay_s, fired.ended))

    def _check_lateness(self, event, timer, due):
        late_s, bound_s = event.ended - due, BOUNDS_S[event.source][timer]
        key = event.source, timer, self.timeline.phase(due, event.ended)
        self.lateness_s[key] = max(late_s, self.lateness_s.get(key, 0))
        if late_s > bound_s:
            text = (
                f"late {timer} ({event.subject}): {late_s:.2f} s, and the bound is {bound_s} s"
            )
            self._fault_unless_stopped(event.source, text, due, event.ended)
