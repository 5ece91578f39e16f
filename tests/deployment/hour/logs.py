"""Turns the lines of the nodes' and the proxy's logs into events."""

import json
from datetime import datetime

from tests.deployment.hour.journal import Event


def node_event(name, line, now):
    """Return the event of a line that a node has printed, or None if it is routine."""
    if line.startswith("anel: serves "):
        return None
    if not line.startswith('{"'):  # Other plain text comes from a crash.
        return Event("nodes", "wrong", f"{name} printed: {line}", now, now)
    entry = json.loads(line)
    message, at = entry["message"], datetime.fromisoformat(entry["time"]).timestamp()
    if "exception" in entry:
        kind, message = "wrong", f"{message}\n{entry['exception']}"
    elif message.startswith("backup done"):
        kind = "backup"
    elif message.startswith("backup failed"):  # As it may when a node stops in the middle.
        kind = "error"
    elif entry["level"] == "INFO":
        return None
    else:
        kind = "warning" if entry["level"] == "WARNING" else "wrong"
    return Event("nodes", kind, f"{name}: {message}", at, at)


def proxy_event(line, now):
    """Return an error if the proxy has given a node up, which its clients may never notice."""
    is_error = " is DOWN" in line or line.startswith("[ALERT]")
    return Event("proxy", "error", line, now, now) if is_error else None
