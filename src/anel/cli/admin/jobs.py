"""The nodes' background jobs in `anel status`: the table of `--jobs`."""

from anel.cli.screen import table_text
from anel.doors.http.ring_status.names import Node, Report, by_number, short_name
from anel.printable import duration_text, printable

_COLUMNS = ("node", "job", "runs", "failures", "time spent", "last run", "state")


def jobs_text(jobs: dict[str, list[Report]], nodes: list[Node]) -> str:
    """Format the jobs that have something to report, and count the others."""
    every = [(node, job) for node in nodes for job in jobs.get(node["id"], ())]
    if not every:
        return "No node that answered reports background jobs."
    rows = [
        (
            printable(short_name(node) or node["id"][:8]),
            printable(job["name"]),
            f"{job['runs']:,}",
            f"{job['failures']:,}",
            f"{job['spent_seconds']:,.1f} s",
            _ago(job["last_run_age_seconds"]),
            printable(by_number(_state(job), nodes)),
        )
        for node, job in every
        if job["runs"] or _state(job) != "idle"
    ]
    lines = [table_text(_COLUMNS, rows, right=(2, 3, 4))] if rows else []
    if unused := len(every) - len(rows):
        lines.append(
            f"  Idle jobs that have not run yet: {unused}. `anel status --json` lists all."
        )
    return "\n".join(lines)


def _state(job: Report) -> str:
    if job["waiting_for"]:
        state = f"waits for {job['waiting_for']}"
    else:
        state = "running" if job["is_running"] else "idle"
    if job["last_error"]:
        state += f"; failed {_ago(job['last_error_age_seconds'])}: {job['last_error']}"
    return state


def _ago(age_s: int | None) -> str:
    if age_s is None:
        return "never"
    return "just now" if age_s < 2 else f"{duration_text(age_s)} ago"
