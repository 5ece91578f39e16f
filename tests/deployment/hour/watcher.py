"""Feeds the journal and the logs to the validator, and prints the progress each minute."""

import json
import os
import threading
import time
from contextlib import suppress

import psutil

from tests.deployment.hour.journal import Event, Tail
from tests.deployment.hour.logs import node_event, proxy_event
from tests.deployment.hour.timeline import STOP

POLL_S, PROGRESS_S = 0.5, 60


def _cpu_seconds():
    """Return the CPU time of this process and its descendants, living or dead."""
    total = 0
    for process in (psutil.Process(), *psutil.Process().children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            used = process.cpu_times()
            total += used.user + used.system + used.children_user + used.children_system
    return total


class Watcher:
    def __init__(self, journal, deployment, validator, report):
        self._validator, self._report = validator, report
        self._journal, self._proxy = Tail(journal), Tail(deployment.proxy_log)
        self._nodes = {host: Tail(each.output) for host, each in deployment.machines.items()}
        self._stopping = threading.Event()

    def watch(self):
        """Run until `stop` is called. Nobody else may change the validator meanwhile."""
        next_line, used_s = self._validator.timeline.began + PROGRESS_S, _cpu_seconds()
        while not self._stopping.wait(POLL_S):
            self._read()
            if time.time() >= next_line:
                next_line += PROGRESS_S
                before_s, used_s = used_s, _cpu_seconds()
                self._report.progress(
                    self._validator, (used_s - before_s) / PROGRESS_S, os.getloadavg()[0]
                )
        self._read()

    def stop(self):
        self._stopping.set()

    def _read(self):
        now, timeline = time.time(), self._validator.timeline
        events = [Event(**json.loads(line)) for line in self._journal.new_lines()]
        events += [proxy_event(line, now) for line in self._proxy.new_lines()]
        for host, log in self._nodes.items():
            events += [node_event(host, line, now) for line in log.new_lines()]
        for event in filter(None, events):
            self._validator.take(event)
            if event.kind == "warning" and timeline.phase(event.began, event.ended) != STOP:
                self._report.say(f"warning of {event.subject}", event.ended)
        self._validator.check_pending(now)
