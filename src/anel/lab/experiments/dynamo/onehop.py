"""`anel lab onehop`: what a node must know and hear for one hop, for a few, or for many.

Three routing tables are compared on the same ring: two neighbours (O(1) state, O(n) hops),
Chord's fingers and successor list (O(log n) of both), and the whole ring (O(n) state, one hop).
Anel, Dynamo and Cassandra keep the last. Look-ups and fingers are computed on arrays by the
rules of the lab's Chord nodes. An entry consists of an identifier, a node id and an address.

*Upkeep* is what a node sends if nodes stay for 2.9 hours on average, as in the one-hop paper.
For the first two tables it is one stabilisation every 30 s, and for Chord also the look-up of
one finger. With one hop, every change must reach every node. Changes are piggybacked on one
probe and its answer each second, chosen by the same `Rumours` as in a real node, in rings of up
to 10,000 nodes. *Right at once* is the share of one-hop look-ups whose source already knew of
every change.
"""

from bisect import bisect_left
from collections.abc import Sequence
from math import ceil, log2
from random import Random

from anel.env import NodeId
from anel.lab.chord.messages import (
    Ask,
    AskTables,
    Contact,
    Keys,
    Message,
    Next,
    Notify,
    Ping,
    TablesOf,
    Taken,
    pack,
)
from anel.lab.chord.rules import fingers
from anel.lab.experiment import Bench, Curve, Estimate, Experiment
from anel.lab.experiment import estimate as estimated
from anel.lab.experiments.chord.chord_arrays import BITS, SIZE, draw_ring, walk
from anel.lab.experiments.dynamo.spreading import Spreading

SESSION_S = 2.9 * 3600  # The paper's: Gnutella's sessions as measured in 2002.
STABILISE_S = 30.0
ADDRESS_BYTES = 6
SOURCE = "One Hop Lookups, HotOS 2003"
CHORD = "Chord, ToN 2003"


def run(bench: Bench) -> None:
    """Compare routing table size, hops and maintenance traffic for several ring sizes."""
    sizes = (10, 100, 1000) if bench.quick else (10, 100, 1000, 10_000)
    lookups = 2000 if bench.quick else 10_000
    state, hops, upkeep = [], [], []
    stale: dict[int, float] = {}
    for index, size in enumerate(sizes):
        bench.report.progress(index, len(sizes), f"{size} nodes")
        nodes = draw_ring(bench.random("ring", size), size)
        known = distinct_fingers(nodes, bench.random("sample", size))
        successors = ceil(log2(size))
        state.append(
            (
                size,
                2,
                known + successors,
                size - 1,
                *(
                    round(entries * _ENTRY_BYTES)
                    for entries in (2, known + successors, size - 1)
                ),
            )
        )
        chord = mean_hops(bench, nodes, lookups)
        along = (size - 1) / 2
        hops.append((size, along, mean_distance(size), chord.mean, 1 - 1 / size))
        _compare_hops(bench, size, chord)
        spread = Spreading(size, 2 * size / SESSION_S, bench.random("spread", size)).run(
            warm=20, periods=40
        )
        stale[size] = spread.stale
        upkeep.append(
            (
                size,
                2 * size / SESSION_S,
                _stabilising(successors),
                _stabilising(successors) + _fixing(chord.mean),
                spread.bytes_sent,
                100 * (1 - spread.stale),
                max(spread.alls, default=None),
            )
        )
    _show(bench, state, hops, upkeep)
    for size, part in stale.items():
        bench.report.compare(
            f"{size} nodes, sessions of 2.9 h: percent of one-hop look-ups right at once",
            "> 99",
            Estimate(100 * (1 - part)),
            SOURCE,
            holds=part < 0.01,
        )
    _plot(bench, state, upkeep)


def distinct_fingers(nodes: list[int], random: Random) -> float:
    sample = random.sample(nodes, min(len(nodes), 200))
    return sum(len(set(fingers(nodes, node, BITS))) for node in sample) / len(sample)


def mean_hops(bench: Bench, nodes: list[int], lookups: int) -> Estimate:
    random = bench.random("lookups", len(nodes))
    samples = []
    for _ in range(lookups):
        key = random.randrange(SIZE)
        found = walk(nodes, random.choice(nodes), key)
        assert found.owner == nodes[bisect_left(nodes, key) % len(nodes)]
        samples.append(float(found.hops))
    return estimated(samples)


def mean_distance(size: int) -> float:
    """Return the mean distance between ring positions, taking the shorter direction."""
    return sum(min(d, size - d) for d in range(size)) / size


def _compare_hops(bench: Bench, size: int, chord: Estimate) -> None:
    bench.report.compare(
        f"{size} nodes: hops of Chord to the key's predecessor",
        f"half log2 N = {log2(size) / 2:.2f}",
        chord,
        CHORD,
        holds=abs(chord.mean - log2(size) / 2) <= 0.25 + chord.half_width,
        is_detail=True,
    )


# Sizes come from the real Chord messages, with 63-bit identifiers, which fit in msgpack.

_ID = (1 << 62) + 1
_CONTACT = Contact(_ID, NodeId(bytes(16)))
_CALL = 1 << 30


def _bytes(message: Message) -> int:
    return len(pack(message))


_ENTRY_BYTES = _bytes(Notify(0, _CONTACT)) - 3 + ADDRESS_BYTES


def _stabilising(successors: int) -> float:
    """Return the bytes per second that a Chord node sends to maintain its successors."""
    sent = (
        _bytes(AskTables(_CALL))
        + _bytes(TablesOf(_CALL, _CONTACT, (_CONTACT,) * successors))
        + _bytes(Notify(_CALL, _CONTACT))
        + _bytes(Keys(_CALL, is_adopted=True, held={}))
        + _bytes(Ping(_CALL))
        + _bytes(Taken(_CALL))
    )
    return sent / STABILISE_S


def _fixing(hops: float) -> float:
    """Return the bytes per second to look up one finger per period, including replies."""
    step = _bytes(Ask(_CALL, _ID, as_owner=False, without=())) + _bytes(
        Next(_CALL, is_mine=False, contact=_CONTACT, is_owner=False, entry=60)
    )
    return (hops + 1) * step / STABILISE_S


def _show(
    bench: Bench,
    state: Sequence[tuple[int | float, ...]],
    hops: Sequence[tuple[int | float, ...]],
    upkeep: Sequence[tuple[int | float | None, ...]],
) -> None:
    bench.report.table(
        "What a node knows: entries of its tables, and their bytes",
        (
            "nodes",
            *("neighbours", "Chord", "one hop"),
            *("neighbours, bytes", "Chord, bytes", "one hop, bytes"),
        ),
        tuple(state),
        is_detail=True,
    )
    bench.report.table(
        "Mean hops of a look-up",
        ("nodes", "by successors", "by both neighbours", "Chord", "one hop"),
        tuple(hops),
    )
    bench.report.table(
        "Upkeep where nodes stay 2.9 h: bytes a second that a node sends",
        (
            "nodes",
            "changes a second",
            "neighbours",
            "Chord",
            "one hop",
            "right at once, %",
            "slowest news to all, s",
        ),
        tuple(upkeep),
    )


def _plot(
    bench: Bench,
    state: Sequence[tuple[int | float, ...]],
    upkeep: Sequence[tuple[int | float | None, ...]],
) -> None:
    xs = tuple(float(row[0]) for row in state)
    bench.report.plot(
        "onehop-state",
        "What a node knows",
        "nodes",
        "bytes of tables",
        tuple(
            Curve(name, xs, tuple(float(row[column]) for row in state))
            for column, name in ((4, "neighbours"), (5, "Chord"), (6, "one hop"))
        ),
        log_x=True,
        log_y=True,
    )
    bench.report.plot(
        "onehop-upkeep",
        "What a node sends to keep its tables, sessions of 2.9 h",
        "nodes",
        "bytes a second",
        tuple(
            Curve(name, xs, tuple(float(row[column] or 0) for row in upkeep))
            for column, name in ((2, "neighbours"), (3, "Chord"), (4, "one hop"))
        ),
        log_x=True,
    )


EXPERIMENT = Experiment(
    "onehop",
    "What must every node know and hear so that a request takes one hop instead of O(log n)?",
    "chapter, Roteamento; One Hop Lookups, HotOS 2003",
    run,
    about=__doc__,
    answer="""
Memory is no argument against one hop, since ten thousand entries take some hundred kilobytes.
Its upkeep grows with the number of changes in the whole ring, while Chord's hardly grows. For
the hundreds of long-lived nodes in a datacenter, one hop costs next to nothing and saves
"crossing the planet" several times. For millions of short-lived nodes, fingers are better.

A message carries at most eight changes. At the largest size every message is full, so more
changes would not cost more bytes, but would take longer to reach all nodes.

The chapter first considers tables "with one or two entries". A look-up then crosses a quarter
or half of the ring on average, which is why Chord exists.
""",
)
