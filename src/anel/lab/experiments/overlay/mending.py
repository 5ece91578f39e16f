"""The torus experiment's first part: the textbook's protocol, fixed step by step.

Source: the chapter's "De não estruturada a estruturada".
"""

from anel.lab.experiment import Bench, Cell, Curve, estimate
from anel.lab.experiments.overlay.cycle_player import Conditions, Player
from anel.lab.experiments.overlay.stalls import (
    FinalState,
    one_way,
    smallest_crowded,
    smallest_unheard,
    smallest_wound,
    two_ways,
)  # fmt: skip
from anel.lab.overlay.discovery import Asking
from anel.lab.overlay.organiser import Manner, as_printed
from anel.lab.overlay.selection import Closest, PerDirection
from anel.lab.overlay.shapes import Torus

CYCLES_MAX = 40  # Cycles: four times what the repaired protocol takes.


def report_printed(bench: Bench) -> None:
    """Count how often the textbook's protocol stalls, with one-way and two-way links."""
    rows: list[tuple[Cell, ...]] = []
    sizes = ((8, 3), (16, 3)) if bench.quick else ((8, 100), (16, 100), (32, 20))
    for side, seeds in sizes:
        shape = Torus(side, 2)
        readings = (("a link is one way", one_way), ("either end closes a link", two_ways))
        for reading, play in readings:
            ended: list[FinalState] = []
            for seed in range(seeds):
                bench.report.progress(seed, seeds, f"as printed, {shape.name}")
                ended.append(play(shape, bench.random("printed", reading, side, seed)))
            stalled = sum(each.is_proved and not each.is_exact for each in ended)
            rows.append(
                (
                    shape.name,
                    reading,
                    f"{stalled} of {seeds}",
                    round(estimate([each.cycles for each in ended]).mean, 1),
                    round(100 * estimate([each.missing for each in ended]).mean, 1),
                )
            )
    columns = ("topology", "reading", "stalled for ever", "after cycles", "links missing, %")
    bench.report.table("The protocol as printed", columns, tuple(rows))


def report_examples(bench: Bench) -> None:
    """Run and describe the smallest networks in which the protocol stalls."""
    for words, ended in (smallest_unheard(), smallest_crowded(), smallest_wound()):
        assert not ended.is_exact
        assert ended.is_proved
        bench.report.say(words)


def report_mended(bench: Bench) -> None:
    """Add the fixes to the protocol one at a time, and report which runs converge."""
    seeds, shape = (1, Torus(16, 2)) if bench.quick else (5, Torus(32, 2))
    silent = Asking(is_introduced=False)
    steps = (
        ("as printed", as_printed(), False),
        ("+ who asks is heard of", Manner(Closest, Asking(), None), False),
        ("+ the nearest in each direction", Manner(PerDirection, Asking(), None), False),
        ("+ a random peer a cycle", Manner(PerDirection, Asking(), None), True),
        ("as printed, + a random peer a cycle", Manner(Closest, silent, None), True),
    )
    rows: list[tuple[Cell, ...]] = []
    curves = []
    for name, manner, has_oracle in steps:
        exact, cycles, missing = 0, [], []
        for seed in range(seeds):
            bench.report.progress(seed, seeds, name)
            player = Player(
                shape, list(shape.positions()), manner, bench.random("mended", name, seed),
                conditions=Conditions(has_oracle=has_oracle),
            )  # fmt: skip
            share = [100 * player.missing()]
            for _ in range(CYCLES_MAX):
                player.cycle()
                share.append(100 * player.missing())
                if not player.wrong:
                    exact += 1
                    cycles.append(player.cycles)
                    break
            missing.append(share[-1])
            if seed == 0:
                whole = share + [share[-1]] * (CYCLES_MAX + 1 - len(share))
                curves.append(
                    Curve(name, tuple(map(float, range(CYCLES_MAX + 1))), tuple(whole))
                )
        rows.append(
            (
                name,
                f"{exact} of {seeds}",
                round(estimate(cycles).mean, 1) if cycles else None,
                round(estimate(missing).mean, 2),
            )
        )
    columns = (
        "protocol",
        f"exact within {CYCLES_MAX} cycles",
        "cycles",
        "links missing then, %",
    )
    bench.report.table(f"One repair after the other: {shape.name}", columns, tuple(rows))
    title = f"{shape.name}: links missing"
    bench.report.plot("torus-mended", title, "cycle", "%", tuple(curves))
