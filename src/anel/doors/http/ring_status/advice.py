"""What an operator should do next."""

from collections.abc import Sequence
from typing import NamedTuple

from anel import manual
from anel.doors.http.ring_status.names import Report, short_name
from anel.doors.http.ring_status.verdict import UNANSWERING, UP


class LocalRing(NamedTuple):
    """What the folder of `anel up` says about its ring; the defaults stand for any other ring.

    Attributes:
        processes: The nodes' entries in ring.json.
        option: What makes a command choose that folder, such as " --data DIR".
        is_supervised: `anel up` is running.
    """

    processes: Sequence[Report] = ()
    option: str = ""
    is_supervised: bool = False


def next_step(report: Report, local: LocalRing) -> str:
    """Return the most urgent step by a joined report, or "" if there is nothing to do."""
    where = local.option
    # A node that is out is the least urgent, since no row lacks a copy without it.
    for node in sorted(report["nodes"], key=lambda each: each["is_out"]):
        if node["state"] == "stopped":
            if not local.is_supervised:
                return f"anel up{where}"
            if remedy := remedy_for_switch(report):
                return remedy  # It also says how to go on without that node.
            start = f"anel start {node['node']}{where}"
            if node["is_out"]:
                return f"{start}; if it is lost for good: anel remove {node['node']}{where}"
            return start
        if node["state"] == "paused":
            return f"anel resume {node['node']}{where}"
    if report["next_step"]:
        return str(report["next_step"])
    failing = sorted(name for name, state in report["functions"].items() if state == "failing")
    if failing:
        return f"find out why {failing[0]} fails: `anel functions logs {failing[0]}{where}`"
    if report["backup"] and report["backup"]["error"]:
        return "remove the cause of the failed backup; the schedule tries again by itself"
    if step := _step_for_unsettled_nodes(report):
        return step
    if job_warnings(report["jobs"]):
        return f"remove the cause of the job's failure; `anel status --jobs{where}` has the details"
    if report["outlook"]:
        return str(report["outlook"][0]["remedy"])
    return ""


def remedy_for_switch(report: Report) -> str:
    """Return what ends the ring's wait for its switch to Raft groups; "" if it does not wait."""
    causes = report["health"]["causes"]
    return next((cause["remedy"] for cause in causes if cause["page"] == manual.ROUNDS), "")


def _step_for_unsettled_nodes(report: Report) -> str:
    """Advise on what the node that was asked has not noticed; return "" if all nodes are up."""
    for node in report["nodes"]:
        name = f"node {short_name(node) or node['id'][:8]}"
        if node["state"] in UNANSWERING:
            return f"{name} does not answer: check that it runs and can be reached"
        if node["state"] != UP and not report["change"]:
            return f"{name} is {node['state']}: keep all nodes running and check again"
    return "keep all nodes running until the ring change has ended" if report["change"] else ""


def job_warnings(jobs: dict[str, list[Report]]) -> list[str]:
    return [job["warning"] for own in jobs.values() for job in own if job["warning"]]
