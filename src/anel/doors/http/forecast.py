"""Whether a ring would heal after the loss of a node, as `/status` reports it and in words."""

from collections.abc import Iterator, Sequence

import msgspec

from anel.ring.obstacle import Cause

_NAMED_MAX = 5  # Nodes in one sentence; the others are only counted.
OF_THREE = "with three nodes, a dead node's copies come back when it returns or is replaced"


class LossReport(msgspec.Struct):
    """What would keep the ring from healing if one node died now.

    Attributes:
        node: That node's id.
        cause: A value of `anel.ring.obstacle.Cause`. Empty, like the rest, if the ring would heal.
        keyspace: The first keyspace that is in the way, if any.
    """

    node: str
    cause: str = ""
    keyspace: str = ""
    text: str = ""
    remedy: str = ""


class ForecastReport(msgspec.Struct):
    """Whether the ring would heal after the loss of any one node.

    Attributes:
        would_heal: Null while no obstacle is known, but some losses have not been judged yet.
        nodes: How many nodes have tokens.
        losses: Those that have been judged.
        notes: All of this, in sentences.
    """

    would_heal: bool | None
    nodes: int
    losses: list[LossReport]
    notes: list[str]


def forecast_of(losses: Sequence[LossReport], nodes: int) -> ForecastReport:
    """Sum up the losses that have been judged in a ring of so many nodes with tokens."""
    losses = sorted(losses, key=lambda each: each.node)
    if nodes == 3 and {each.cause for each in losses} == {Cause.FEWER_COPIES}:
        # Such a ring is complete, so it is given no task.
        return ForecastReport(would_heal=False, nodes=nodes, losses=losses, notes=[OF_THREE])
    notes = list(_obstacles(losses, nodes))
    would_heal = False if notes else len(losses) >= nodes or None
    if would_heal:
        notes.append("the ring would heal by itself after the loss of any one node")
    elif len(losses) < nodes:
        notes.append(
            f"whether the ring would heal is known for the loss of {len(losses)} of its {nodes} "
            "nodes so far"
        )
    return ForecastReport(would_heal, nodes, losses, notes)


def _obstacles(losses: Sequence[LossReport], nodes: int) -> Iterator[str]:
    alike: dict[tuple[str, str], list[LossReport]] = {}
    for loss in losses:
        if loss.cause:
            alike.setdefault((loss.cause, loss.keyspace), []).append(loss)
    for first, *others in alike.values():
        names = [f"node {each.node[:8]}" for each in (first, *others)]
        if len(names) == nodes:
            names = ["a node"]
        elif len(names) > _NAMED_MAX:
            names[_NAMED_MAX - 1 :] = [f"one of {len(names) - _NAMED_MAX + 1} others"]
        example = "for example, " * any(each.text != first.text for each in others)
        remedy = first.remedy and f". To change that, {first.remedy}"
        lost = " or ".join(names)
        yield f"the ring would not heal after the loss of {lost}: {example}{first.text}{remedy}"
