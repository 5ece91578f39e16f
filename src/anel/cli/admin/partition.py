"""A network partition in `anel status`.

A node cannot tell a dead peer from one that it does not reach, so each side takes the other for
dead. The command can: it has an answer from both.
"""

from collections.abc import Iterable

from anel.cli.admin.verdict import Report, trouble_in
from anel.cli.node_numbers import by_number

_DOWN = (" is down", " are down")  # The endings of the cause that names dead nodes.


def explain_partition(joined: Report, reports: Iterable[Report]) -> None:
    """Correct a joined report if nodes that have answered take each other for dead."""
    answers = [each for each in reports if each.get("health")]  # Release 0.5 gives no verdict.
    sides = _sides(answers)
    if len(sides) < 2:
        return
    nodes, (largest, *cut_off) = joined["nodes"], sides
    apart = [each["node"] for side in cut_off for each in side]
    for node in nodes:
        node["is_cut_off"] = node["id"] in apart
    problem = by_number(f"{_subject(apart)} up, but cut off from the other nodes", nodes)
    view = max(largest, key=trouble_in)
    effects = [
        f"through {_names(each['node'] for each in side)}, {_effect(side)}" for side in cut_off
    ]
    effects.append(f"through the other nodes, {_effect(largest)}")
    causes = [line for line in view["health"]["causes"] if not line.endswith(_DOWN)]
    answered = {each["node"] for each in answers}
    if dead := [node for node in _dead_for(view) if node not in answered]:
        causes.append(f"{_subject(dead)} down")
    joined["health"] |= {
        "effect": by_number("; ".join(effects), nodes),
        "causes": [problem, *(by_number(line, nodes) for line in causes)],
    }
    joined["problems"].insert(0, problem)
    joined["keyspaces"] = view["keyspaces"]
    joined["survives"] = [by_number(line, nodes) for line in view.get("survives", ())]
    joined["next_step"] = by_number(
        f"repair the network between {_names(apart)} and the other nodes: check routes and "
        "firewalls",
        nodes,
    )


def _sides(reports: list[Report]) -> list[list[Report]]:
    """Group the nodes that reach each other, directly or through others; the largest group first."""
    dead_for = {each["node"]: set(_dead_for(each)) for each in reports}

    def are_apart(one: Report, other: Report) -> bool:
        return one["node"] in dead_for[other["node"]] and other["node"] in dead_for[one["node"]]

    sides: list[list[Report]] = []
    for report in reports:
        others = [side for side in sides if all(are_apart(report, each) for each in side)]
        reached = [each for side in sides if side not in others for each in side]
        sides = [*others, [*reached, report]]
    return sorted(sides, key=lambda side: (-len(side), max(map(trouble_in, side))))


def _dead_for(report: Report) -> list[str]:
    return [node["id"] for node in report["nodes"] if node["state"] == "dead"]


def _effect(side: list[Report]) -> str:
    return str(max(side, key=trouble_in)["health"]["effect"])


def _names(ids: Iterable[str]) -> str:
    return " and ".join(f"node {each[:8]}" for each in ids)


def _subject(ids: list[str]) -> str:
    return f"{_names(ids)} {'are' if len(ids) > 1 else 'is'}"
