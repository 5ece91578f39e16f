"""chord-rules: the chapter's forwarding rule beside the paper's, and what each omission costs.

The chapter forwards to the entry before the first one **greater than** k; the paper to the
entry before the first one that is **not less than** k. And it gives three warnings: ask first
whether the key is yours, let comparisons wrap around (31 < 0), and never go straight to the
entry found. Here every node of the chapter's figure (m = 5, nodes 1 4 9 11 14 18 20 21 28)
looks up every key, 288 pairs, by both rules; then once more with each of these left out.
And node 7 joins that ring
[in the chapter's five steps](../chord.md#joining-in-five-steps).

`--real` makes the figure's ring of nine machines over TCP, which join one after the other, and
has them look all 288 up by messages. Nine real nodes of Anel
[can be that ring](../walk.md#case-study-chord), too.

Source: the chapter, "Roteamento", with the rings that it draws; Stoica et al. (ToN 2003),
section IV.D.
"""

from collections import Counter
from collections.abc import Mapping, Sequence

from anel.lab.chord.rules import (
    Route,
    Rule,
    Tables,
    route,
    route_by_neighbours,
    route_by_successor,
    step,
    successor,
    tables,
)
from anel.lab.experiment import Bench, Curve, Estimate, Experiment
from anel.lab.experiments.chord import chord_story
from anel.lab.experiments.chord.chord_omissions import Omission, flawed_owner
from anel.lab.over_tcp import look_up_all

ANSWER = """
Both rules find every owner. They differ where k is itself a node's identifier: by the
chapter's rule a far node may be reached at once, by the paper's always through its
predecessor.

*Which entry does 21 take for key 31?* The third, node 28: seen from 21 the entries 28, 28,
28, 1, 9 lie 7, 7, 7, 12 and 20 away, the key lies 10 away, so 1 is the first to pass it.
Compared as numbers 1 < 31, nothing passes, and the look-up goes wrong.

*Where would it be wrong to go straight to the entry found?* The command lists every such pair,
for example key 10 from node 1: the first entry that passes it is 18, but its owner is 11,
which node 1 does not know.
"""

FIGURE = (1, 4, 9, 11, 14, 18, 20, 21, 28)
BITS = 5
SHOWN = ((1, 26), (28, 12), (21, 31))
COUNTED = (Omission.NO_LOCAL_CHECK, Omission.NO_WRAP, Omission.NO_LAST)
NAMES = {Rule.BEYOND: "chapter (>)", Rule.AT_OR_BEYOND: "paper (>=)"}


def run(bench: Bench) -> None:
    if bench.real:
        look_up_all(bench, FIGURE, BITS)
        return
    ring = tables(FIGURE, BITS)
    pairs = [(source, key) for source in FIGURE for key in range(1 << BITS)]
    _show(bench, ring)
    _routes(bench, ring, pairs)
    _omissions(bench, ring, pairs)
    bench.report.say(chord_story.JoinStory(7, 20).tell().rstrip())
    _straight(bench, ring, pairs)


def _show(bench: Bench, ring: dict[int, Tables]) -> None:
    rows = tuple(
        (f"{key} from {source}", _path(found), " ".join(map(str, found.entries)))
        for source, key in SHOWN
        for found in [route(ring, source, key, BITS, rule=Rule.BEYOND)]
    )
    bench.report.table("The look-ups of figure 05-04", ("key", "path", "entries used"), rows)


def _routes(bench: Bench, ring: dict[int, Tables], pairs: Sequence[tuple[int, int]]) -> None:
    ways: dict[str, list[Route]] = {
        "successors only": [route_by_successor(ring, *pair, BITS) for pair in pairs],
        "both neighbours": [route_by_neighbours(ring, *pair, BITS) for pair in pairs],
        **{
            f"fingers, {NAMES[rule]}": [route(ring, *pair, BITS, rule=rule) for pair in pairs]
            for rule in Rule
        },
    }
    rows = []
    for name, routes in ways.items():
        hops = [len(each.path) - 1 for each in routes]
        wrong = sum(
            each.owner != successor(FIGURE, key)
            for each, (_, key) in zip(routes, pairs, strict=True)
        )
        rows.append((name, sum(hops) / len(hops), max(hops), wrong))
    bench.report.table(
        "All 288 look-ups", ("way", "mean hops", "most", "wrong owners"), tuple(rows)
    )
    _plot(bench, ways)
    ours = [ways[f"fingers, {NAMES[rule]}"] for rule in Rule]
    differ = sum(left.path != right.path for left, right in zip(*ours, strict=True))
    _count(bench, "look-ups whose path differs between the two rules", differ)


def _plot(bench: Bench, ways: Mapping[str, Sequence[Route]]) -> None:
    curves = []
    for name, routes in ways.items():
        counts = Counter(len(each.path) - 1 for each in routes)
        hops = range(max(counts) + 1)
        curves.append(Curve(name, tuple(hops), tuple(counts[each] for each in hops)))
    bench.report.plot(
        "chord-rules", "Hops of all 288 look-ups", "hops", "look-ups", tuple(curves)
    )


def _omissions(bench: Bench, ring: dict[int, Tables], pairs: Sequence[tuple[int, int]]) -> None:
    rows = []
    for omission in Omission:
        wrong = {
            rule: sum(
                flawed_owner(ring, *pair, BITS, rule=rule, omission=omission)
                != successor(FIGURE, pair[1])
                for pair in pairs
            )
            for rule in Rule
        }
        rows.append((omission.value, *(wrong[rule] for rule in Rule)))
        for rule in Rule:
            if omission is Omission.NOTHING:
                bench.report.compare(
                    f"wrong answers of 288, {NAMES[rule]}",
                    "a look-up finds the key's successor",
                    Estimate(wrong[rule]),
                    "chapter, Roteamento; Chord, section IV.D",
                    holds=not wrong[rule],
                )
            elif rule is Rule.BEYOND and omission in COUNTED:
                what = f"wrong answers of 288, {NAMES[rule]}, {omission.value}"
                _count(bench, what, wrong[rule])
    bench.report.table(
        "Wrong answers of 288, by what is left out",
        ("what is left out", *(NAMES[rule] for rule in Rule)),
        tuple(rows),
    )


def _straight(bench: Bench, ring: dict[int, Tables], pairs: Sequence[tuple[int, int]]) -> None:
    counted = {}
    for rule in Rule:
        found = [
            (source, key, entry, owner)
            for source, key in pairs
            for owner in [successor(FIGURE, key)]
            for entry in [_entry_found(ring[source], key, rule)]
            if owner != source and entry not in {None, owner}
        ]
        counted[rule] = len(found)
        if rule is Rule.BEYOND:
            bench.report.table(
                "Where the entry found, by the chapter's rule, is not the owner",
                ("from", "key", "entry found", "owner"),
                tuple(found),
                is_detail=True,
            )
    for rule in Rule:
        _count(bench, f"pairs whose entry found is not the owner, {NAMES[rule]}", counted[rule])


def _entry_found(known: Tables, key: int, rule: Rule) -> int | None:
    """Return the first finger that passes a key, or None if none does."""
    taken = step(known, key, 1 << BITS, rule)
    if taken.is_owner:
        return known.fingers[0]
    beyond = known.fingers[taken.entry :]
    return beyond[0] if beyond else None


def _count(bench: Bench, what: str, ours: int) -> None:
    bench.report.compare(what, "", Estimate(ours), "our count, on the chapter's figure 05-04")


def _path(found: Route) -> str:
    return " -> ".join(map(str, found.path))


EXPERIMENT = Experiment(
    "chord-rules",
    "First entry > k or >= k? And what does each omission cost?",
    "chapter, Roteamento, figure 05-04; Chord (ToN 2003), section IV.D",
    run,
    can_be_real=True,
    about=__doc__,
    answer=ANSWER,
)
