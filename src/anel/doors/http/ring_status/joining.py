"""Joins the nodes' own statuses into one, with one verdict and one next step.

Source: docs/design/health.md#the-verdict.
"""

from collections.abc import Collection, Iterable, Mapping

import msgspec

from anel.doors.http.forecast import LossReport, forecast_of
from anel.doors.http.ring_status.advice import LocalRing, job_warnings, next_step
from anel.doors.http.ring_status.names import Node, Report, by_number, short_name, with_numbers
from anel.doors.http.ring_status.partition import cut_off_hints, explain_partition
from anel.doors.http.ring_status.verdict import (
    COUNTED,
    DOWN,
    UP,
    joined_verdict,
    trouble_in,
    unnoticed_ones,
)


def joined_status(
    first: Report, answers: Mapping[str, Report | None], local: LocalRing
) -> Report:
    """Return the status of the whole ring. None of the arguments is changed.

    A node's own figures for rows, disk and hints take precedence. For a node that does not
    answer, the other nodes' view is kept.

    Args:
        first: The status of the node that was asked first.
        answers: That of each node that was asked, by id. It is None if the node was silent, and
            empty if it has rejected our login or has failed to make its status.
    """
    heard = [first, *filter(None, answers.values())]
    owns = {own["node"]: own for own in heard}
    reports = list(owns.values())
    nodes = _joined_nodes(first, answers, local)
    troubled = max((first, *reports), key=trouble_in)

    def numbered(lines: Iterable[str]) -> list[str]:
        return list(dict.fromkeys(by_number(line, nodes) for line in lines))

    report: Report = first | {"nodes": nodes}
    report["debt"] = sum_of_debts([own["debt"] for own in reports])
    report["chord"] = _added([own["chord"] for own in reports if own["chord"]])
    report["clock_lead_seconds"] = max(own["clock_lead_seconds"] for own in reports)
    # If nodes differ, "failing" is shown before "running", and that before "waiting".
    states = sorted(each for own in reports for each in own["functions"].items())
    report["functions"] = dict(reversed(states))
    restores = {each["id"]: each for own in reports for each in own["restores"]}
    report["restores"] = list(restores.values())
    report["asked_all"] = {} not in answers.values()
    behind = [line for own in heard for line in own["behind"]]
    behind += (
        f"node {node['node']} is {node['state']} and the other nodes have not "
        "noticed yet: check again in a few seconds"
        for node in nodes
        if node["state"] in DOWN and node["seen_as"] in COUNTED
    )
    report["behind"] = sorted(numbered(_without_rumours(behind, report)), key=naturally)
    report["problems"] = numbered(line for own in reports for line in own["problems"])
    report["aftermath"] = numbered(line for own in reports for line in own["aftermath"])
    report["health"] = joined_verdict(troubled, reports, nodes)
    report["measurements"] = {own["node"]: own["measurements"] for own in reports}
    report["leaders"] = {own["node"]: own["led_groups"] for own in reports if own["led_groups"]}
    # The nodes' answer is of no use while it counts one that is gone.
    report["survives"] = [] if unnoticed_ones(nodes) else numbered(troubled["survives"])
    report["next_step"] = by_number(troubled["next_step"], nodes)
    hints = [own["redis"]["hint"] for own in reports if own["redis"]]
    hints += (hint for own in reports for hint in own["hints"])
    hints += cut_off_hints(nodes, answers)
    report["hints"] = list(dict.fromkeys(filter(None, hints)))
    if report["redis"]:  # The setting is each node's own.
        orders = [own["redis"]["orders_pipelines"] for own in reports if own["redis"]]
        report["redis"] = report["redis"] | {"orders_pipelines": all(orders)}
    report["machines"] = machines_of(nodes)
    report["healing"] = _joined_healing(reports, nodes)
    report["purge"] = _joined_purge(reports, nodes)
    report["deleted"] = _joined_deleted(reports, nodes)
    report["jobs"] = {own["node"]: own["jobs"] for own in reports if own["jobs"]}
    # The first node may have answered twice, with other figures. `warnings` has its first answer.
    once_each = (owns | {first["node"]: first}).values()
    report["clock_warnings"] = [line for own in once_each for line in own["clock_warnings"]]
    report["outlook"] = [each for own in reports for each in own["outlook"]]
    foreseen = [each["warning"] for each in report["outlook"]]
    report["warnings"] = numbered(
        foreseen + first["warnings"] + report["clock_warnings"] + job_warnings(report["jobs"])
    )
    report["change"] = latest_change(heard)
    explain_partition(report, reports)
    report["next_step"] = next_step(report, local)
    return report


def _joined_nodes(
    first: Report, answers: Mapping[str, Report | None], local: LocalRing
) -> list[Node]:
    """Describe each node by its own answer; `seen_as` keeps the state in which `first` sees it."""
    processes = {each["node_id"]: each for each in local.processes}
    nodes = with_numbers(first["nodes"], local.processes)
    for node in nodes:
        node["seen_as"] = node["state"]
        _look_at_process(node, processes.get(node["id"]))
        if own := answers.get(node["id"]):
            for mine in own["nodes"]:
                if mine["is_self"] and mine["id"] == node["id"]:
                    node.update({name: mine[name] for name in mine if name != "is_self"})
        elif own is None and node["id"] in answers and node["state"] == UP:
            node["state"] = "silent"
    return nodes


def machines_of(nodes: list[Report]) -> list[Report]:
    """Group nodes by machine, which is up if all of its nodes are.

    A node without a machine name counts as a machine of its own.
    """
    by_name: dict[str, list[Report]] = {}
    for node in sorted(nodes, key=place_of):
        by_name.setdefault(node["machine"] or node["id"], []).append(node)
    return [
        {
            "name": name,
            "nodes": [node["id"] for node in own],
            "up": all(node["state"] == UP for node in own),
        }
        for name, own in by_name.items()
    ]


def place_of(node: Report) -> tuple[str, int, str, int]:
    """Order nodes by machine, then by number or else by address."""
    host, _, port = node["address"].rpartition(":")
    number: int = node["process"] if "process" in node else node.get("node", 0)
    return node["machine"], number, host, int(port) if port.isdecimal() else 0


def latest_change(reports: list[Report]) -> Report | None:
    """Return the ring change in progress, ignoring nodes that have not heard of its end yet."""
    epoch = max(report["epoch"] for report in reports)
    changes = [own["change"] for own in reports if own["epoch"] == epoch and own["change"]]
    # Only the node that drives the change knows each node's progress.
    return max(changes, key=lambda each: len(each["nodes"]), default=None)


def sum_of_debts(debts: list[Report]) -> Report:
    """Add up the nodes' debts. Debts heal in parallel, so the time to heal is the longest."""
    away = sorted({node for debt in debts for node in debt["waits_for"]})
    return {
        "writes": sum(debt["writes"] for debt in debts),
        "bytes": sum(debt["bytes"] for debt in debts),
        "heal_seconds": max((debt["heal_seconds"] for debt in debts), default=0.0),
        "waits_for": away,
    }


def _added(lookups: list[dict[str, int]]) -> dict[str, int] | None:
    """Add up the lookup counters of nodes that route by Chord; return None if none does."""
    if not lookups:
        return None
    return {name: sum(own[name] for own in lookups) for name in lookups[0]}


def _without_rumours(behind: list[str], report: Report) -> list[str]:
    """Drop outdated claims that a node is behind, if that node itself reports it is in sync.

    A guess that a node may lack writes is also dropped if another node knows that it does.
    """
    caught_up = [
        f"node {name} is still"
        for node in report["nodes"]
        if node["in_sync"]
        for name in (node["id"][:8], short_name(node))
    ]
    guesses = [
        line.replace(" lacks committed ", " may lack ")
        for line in behind
        if " lacks committed " in line
    ]
    return [line for line in behind if not line.startswith((*caught_up, *guesses))]


def naturally(line: str) -> list[tuple[int, str]]:
    """Return a sort key that puts node 2 before node 10."""
    return [(int(word), "") if word.isdigit() else (-1, word) for word in line.split()]


def _look_at_process(node: Report, facts: Report | None) -> None:
    """Set a node's state to `paused` or `stopped` if `anel up` says that its process is."""
    if facts is None:
        return
    if facts.get("paused"):
        node["state"] = "paused"
    elif not facts.get("pid"):
        node["state"] = "stopped"


def _joined_healing(reports: Collection[Report], nodes: list[Node]) -> Report:
    """Return the outlook of the node that will act first.

    Each node counts for itself how long another has been dead, and begins anew when it restarts.
    """

    def urgency(report: Report) -> tuple[int, bool, bool, int]:
        healing = report["healing"]
        in_s = healing["begins_in_seconds"]
        return -report["epoch"], not healing["nodes"], in_s is None, in_s or 0

    first = min(reports, key=urgency)
    healing: Report = first["healing"]
    notes = [by_number(line, nodes) for line in healing["notes"]]
    current = [each for each in reports if each["epoch"] == first["epoch"]]
    forecast = None if healing["nodes"] else _joined_forecast(current, nodes)
    return healing | {"notes": notes, "forecast": forecast}


def _joined_forecast(reports: Collection[Report], nodes: list[Node]) -> Report | None:
    """Join the nodes' forecasts. Each judges its own loss first, so together they know all."""
    forecasts = [it for each in reports if (it := each["healing"]["forecast"])]
    if not forecasts:
        return None
    told = [msgspec.convert(loss, LossReport) for each in forecasts for loss in each["losses"]]
    # Where nodes differ, the one that sees an obstacle is believed.
    losses = {each.node: each for each in sorted(told, key=lambda each: bool(each.cause))}
    forecast = forecast_of([*losses.values()], forecasts[0]["nodes"])
    forecast.notes = [by_number(line, nodes) for line in forecast.notes]
    joined: Report = msgspec.to_builtins(forecast)
    return joined


def _joined_purge(reports: Iterable[Report], nodes: list[Node]) -> Report:
    """Return the outlook of the node that will act first.

    A node that is cut off takes all others for dead, so the one that misses the fewest counts.
    """

    def rank(report: Report) -> tuple[int, bool, int, int]:
        purge = report["purge"]
        away = len(purge["waits_for"])
        return -report["epoch"], not away, away, purge["passes_in_seconds"] or 0

    purge: Report = min(reports, key=rank)["purge"]
    return purge | {"notes": [by_number(line, nodes) for line in purge["notes"]]}


def _joined_deleted(reports: Iterable[Report], nodes: list[Node]) -> list[Report]:
    """Return, for each stage of deletion, the entry of the node at which most waits."""
    most: dict[str, Report] = {}
    for entry in (each for report in reports for each in report["deleted"]):
        if (entry["bytes"] or 0) > (most.setdefault(entry["stage"], entry)["bytes"] or 0):
            most[entry["stage"]] = entry
    return [each | {"text": by_number(each["text"], nodes)} for each in most.values()]
