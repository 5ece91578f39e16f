"""`anel chaos`: finds or starts a ring, runs the test, and prints the report."""

import asyncio
import shlex
from typing import Any

import click

from anel.chaos.links.link import Failed
from anel.chaos.run import Run
from anel.chaos.storm import TOO_LATE
from anel.cli.chaos.broken_ring import BrokenRing, OwnRing, empty_ring, find_ring
from anel.cli.failures import EXIT_FAILED, EXIT_USAGE, EXIT_WELL
from anel.cli.lab.sim import Progress
from anel.cli.screen import emit, facts_text, table_text
from anel.errors import AnelError
from anel.supervisors.data_folder import DataFolder

COMPLAINTS_SHOWN = 20
COLUMNS = (
    "workload",
    "writes",
    "answered",
    "p50 ms",
    "p99 ms",
    "max ms",
    "unavailable s",
    "verdict",
)


def chaos(
    minutes: float,
    seed: int,
    data: str | None,
    contact: str | None,
    *,
    backups: int = 0,
    as_json: bool,
) -> int:
    """Test the given ring, or a temporary one if none is given; return the exit code."""
    progress = Progress()
    own: OwnRing | None = None
    try:
        if data is None and contact is None:
            own = OwnRing(hurries_sweeps=True)
            ring = BrokenRing(DataFolder(str(own.path)))
        else:
            ring = find_ring(data, contact)
        try:
            run = Run(ring, seed, minutes * 60, progress.say, backups)
            asyncio.run(run.play(cleans_up=own is None))
        finally:
            if own is not None:
                own.stop()
        run.judge_backups(empty_ring)
    except (AnelError, Failed, OSError) as error:
        click.echo(f"the ring could not be tested: {error}", err=True)
        return EXIT_USAGE
    progress.end("done")
    where = (
        f" --data {shlex.quote(data)}" if data else f" --contact {contact}" if contact else ""
    )
    where += f" --backups {backups}" if backups else ""
    again = f"anel chaos --seed {seed} --minutes {minutes:g}{where}"
    emit(run.facts(), as_json=as_json, text=lambda: report(run.facts(), again))
    if own is not None:
        if run.is_good:
            own.remove()
        else:
            click.echo(f"data and logs of the nodes: {own.path}", err=True)
    return EXIT_WELL if run.is_good else EXIT_FAILED


def report(facts: dict[str, Any], again: str) -> str:
    """Format a run's report; `again` is the command that repeats the run."""
    strikes = ", ".join(f"{kind} {count}" for kind, count in sorted(facts["strikes"].items()))
    pairs = [("struck", strikes or "nothing")]
    pairs += [("missed", text) for text in facts["missed"] if not text.endswith(TOO_LATE)]
    if late := sum(text.endswith(TOO_LATE) for text in facts["missed"]):
        pairs.append(("missed", f"{late} that could not start before the end"))
    backups = facts["backups"]
    text = f"{backups['taken']} taken, {len(backups['failed'])} failed"
    if restored := backups.get("restored"):
        text += (
            f", {restored} restored and checked; the longest pause was {backups['pause_ms']} ms"
        )
    pairs.append(("backups", text))
    pairs += [("", text) for text in backups["failed"]]
    waits = [f"{when}: {s} s" for when, s in facts["waited_for_service_s"].items()]
    pairs += [("" if n else "waited for service", text) for n, text in enumerate(waits)]
    pairs += [(f"{name} skipped", why) for name, why in facts["skipped"].items()]
    rows = []
    for name, seen in facts["clients"].items():
        if errors := ", ".join(f"{what} {count}" for what, count in seen["errors"].items()):
            pairs.append((f"{name} errors", errors))
        figures = [seen[key] for key in ("acknowledged_writes", "answered")]
        figures += [round(seen[key]) for key in ("p50_ms", "p99_ms", "longest_ms")]
        figures.append(f"{seen['longest_unavailability_ms'] / 1000:.1f}")
        verdict = "good" if facts["judgements"][name]["good"] else "BAD"
        rows.append([name, *map(str, figures), verdict])
    lines = [facts_text(pairs), "", table_text(COLUMNS, rows, right=range(1, 7)), ""]
    for name, one in facts["judgements"].items():
        complaints = one["complaints"]
        lines += [f"  {name}: {text}" for text in complaints[:COMPLAINTS_SHOWN]]
        if len(complaints) > COMPLAINTS_SHOWN:
            lines.append(f"  {name}: and {len(complaints) - COMPLAINTS_SHOWN} more")
        for what in ("undecided_keys", "unread_keys"):
            if one[what]:
                lines.append(f"  {name}: {what.replace('_', ' ')}: {one[what]}")
    writes = facts["acknowledged_writes"]
    lines.append(
        f"good: none of {writes} acknowledged writes was lost, and no promise was broken"
        if facts["good"]
        else f"BAD: {writes} writes were acknowledged, and a promise was broken"
    )
    return "\n".join([*lines, f"again: {again}"])
