"""A network partition in the status of the whole ring.

A node cannot tell a dead peer from one that it does not reach, so each side takes the other for
dead. Whoever has an answer from both sides can.
"""

from collections.abc import Iterable, Mapping, Sequence

from anel.doors.http.ring_status.names import Report, by_number, names_of
from anel.doors.http.ring_status.verdict import cause_of, numbered_causes, trouble_in


def explain_partition(joined: Report, reports: Iterable[Report]) -> None:
    """Correct a joined report if nodes that have answered take each other for dead."""
    answers = list(reports)
    sides = _sides(answers)
    if len(sides) < 2:
        _correct_one_sided(joined, answers)
        return
    nodes, (largest, *cut_off) = joined["nodes"], sides
    apart = [each["node"] for side in cut_off for each in side]
    for node in nodes:
        node["is_cut_off"] = node["id"] in apart
    partition = cause_of(
        apart,
        f"{_is_or_are(apart)} up, but cut off from the other nodes",
        f"repair the network between {names_of(apart)} and the other nodes: check routes and "
        "firewalls",
    )
    named = {names_of(each["node"] for each in side): side for side in cut_off}
    named["the other nodes"] = largest
    judges = {name: max(side, key=trouble_in) for name, side in named.items()}
    effects = (f"through {name}, {each['health']['effect']}" for name, each in judges.items())
    *_, judge = judges.values()
    running = [each["node"] for each in answers if each["node"] in _dead_for(judge)]
    causes = _corrected(judge["health"]["causes"], partition, running)
    joined["health"] |= {
        "effect": by_number("; ".join(effects), nodes),
        "causes": numbered_causes(causes, nodes),
    }
    joined["next_step"] = joined["health"]["causes"][0]["remedy"]
    joined["problems"].insert(0, by_number(partition["text"], nodes))
    view = max(largest, key=trouble_in)
    joined["keyspaces"] = view["keyspaces"]
    joined["survives"] = [by_number(line, nodes) for line in view["survives"]]


def _correct_one_sided(joined: Report, reports: list[Report]) -> None:
    """Say that a node is up if it has answered, although some other node takes it for dead.

    A node that is being cut off gives its peers up one by one, before the sides are known.
    """
    for report in reports:
        missed = _given_up_by(report, reports)
        causes = joined["health"]["causes"]
        if not any(node in cause["absent"] for cause in causes for node in missed):
            continue
        asker = names_of([report["node"]])
        unheard = cause_of(
            missed,
            f"{_is_or_are(missed)} up, but {asker} gets no answer from there",
            f"check the network of {asker}: it may be cut off from the other nodes",
        )
        causes = numbered_causes(_corrected(causes, unheard, missed), joined["nodes"])
        joined["health"] |= {"causes": causes}
        joined["next_step"] = causes[0]["remedy"]
        return


def cut_off_hints(nodes: list[Report], answers: Mapping[str, Report | None]) -> list[str]:
    """Point out the nodes that count as dead, although they have answered by rejecting our login."""
    hints = []
    for node in nodes:
        if node["state"] == "dead" and answers.get(node["id"]) == {}:
            hint = (
                f"{names_of([node['id']])} answers on its HTTP port, so it may be cut off rather "
                "than down; `anel --user NAME status` hears both sides"
            )
            hints.append(by_number(hint, nodes))
    return hints


def _corrected(found: list[Report], partition: Report, running: Sequence[str]) -> list[Report]:
    """Return a node's causes, with the partition in place of those that miss running nodes.

    The partition comes first, unless something else has split the ring, such as a wrong clock.
    """
    causes = [partition]
    for cause in found:
        if not any(node in running for node in cause["absent"]):
            causes.append(cause)
        elif dead := [node for node in cause["absent"] if node not in running]:
            causes.append(cause_of(dead, f"{_is_or_are(dead)} down"))
    return sorted(causes, key=lambda cause: not cause["splits_ring"])


def _sides(reports: list[Report]) -> list[list[Report]]:
    """Group the nodes that reach each other, directly or through others; the largest group first."""
    dead_for = {each["node"]: set(_dead_for(each)) for each in reports}
    given_up = {each["node"]: _given_up_by(each, reports) for each in reports}

    def are_apart(one: Report, other: Report) -> bool:
        if one["node"] in dead_for[other["node"]] and other["node"] in dead_for[one["node"]]:
            return True
        return other["node"] in given_up[one["node"]] or one["node"] in given_up[other["node"]]

    sides: list[list[Report]] = []
    for report in reports:
        others = [side for side in sides if all(are_apart(report, each) for each in side)]
        reached = [each for side in sides if side not in others for each in side]
        sides = [*others, [*reached, report]]
    return sorted(sides, key=lambda side: (-len(side), max(map(trouble_in, side))))


def _given_up_by(report: Report, reports: list[Report]) -> list[str]:
    """List the nodes whose answering process a node takes for dead; a restarted one is another."""
    dead = {it["id"]: it["generation"] for it in report["nodes"] if it["state"] == "dead"}
    return [
        node["id"]
        for each in reports
        if each["node"] in dead
        for node in each["nodes"]
        if node["is_self"] and node["generation"] == dead[each["node"]]
    ]


def _dead_for(report: Report) -> list[str]:
    return [node["id"] for node in report["nodes"] if node["state"] == "dead"]


def _is_or_are(ids: Sequence[str]) -> str:
    return "are" if len(ids) > 1 else "is"
