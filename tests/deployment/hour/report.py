"""What a run prints: its progress, its faults and its closing tables."""

import time
from collections import Counter

from anel.cli.screen import table_text
from tests.deployment.hour.timeline import NEW, OLD, PHASES, STOP
from tests.deployment.hour.validator import BOUNDS_S


def _print_table(head, rows):
    texts = [list(map(str, row)) for row in rows]
    print(f"\n{table_text(head, texts, right=range(1, len(head)))}")


class Report:
    def __init__(self, timeline, old_release, new_release):
        self._timeline = timeline
        self._names = {OLD: old_release, NEW: new_release, STOP: "stop"}

    def say(self, text, at=None):
        """Print a line with the run's time, the time in the nodes' logs, and the release."""
        at = at or time.time()
        utc = time.strftime("%H:%M:%SZ", time.gmtime(at))
        release = self._names[self._timeline.phase(at, at)]
        print(f"{self._timeline.clock(at)}  {utc}  {release:7}  {text}", flush=True)

    def fault(self, fault):
        self.say(f"FAULT {fault.source}: {fault.text}", fault.at)

    def progress(self, validator, cores, load_average):
        writes = ", ".join(f"{load} {len(validator.written(load)):,}" for load in BOUNDS_S)
        self.say(
            f"writes: {writes}; faults: {len(validator.faults)}; {cores:.2f} cores, load average {load_average:.1f}"
        )

    def close(self, validator):
        phases = [self._names[phase] for phase in PHASES]

        def counts(source, kind):
            return [validator.counts[source, kind, phase] for phase in PHASES]

        def lateness(load, timer):
            found = (validator.lateness_s.get((load, timer, phase)) for phase in PHASES)
            return ["-" if seconds is None else f"{seconds:.2f}" for seconds in found]

        writes = [
            [load, *counts(load, "written"), len(validator.lost(load))] for load in BOUNDS_S
        ]
        _print_table(["acknowledged writes", *phases, "not read back"], writes)
        timers = [
            [f"{load}: {timer}", *lateness(load, timer), f"{bound_s:.2f}"]
            for load, bounds in BOUNDS_S.items()
            for timer, bound_s in bounds.items()
        ]
        _print_table(["greatest lateness, s", *phases, "bound"], timers)
        faults = Counter(fault.phase for fault in validator.faults)
        events = [[f"{it}: errors", *counts(it, "error")] for it in (*BOUNDS_S, "proxy")]
        events += [
            [f"nodes: {it}s", *counts("nodes", it)] for it in ("error", "warning", "backup")
        ]
        events.append(["FAULTS", *(faults[phase] for phase in PHASES)])
        _print_table(["events", *phases], events)
