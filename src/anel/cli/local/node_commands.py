"""The commands on the nodes of an `anel up` ring: start, stop, restart, kill, pause and logs."""

from contextlib import suppress

import click

from anel.cli.options import NODE_NUMBER, complete_node, data_option, json_option

LINES_DEFAULT = 100


def _order(name: str, text: str, *, what: str = "") -> click.Command:
    @click.command(name=name, help=text)
    @click.argument("node", type=NODE_NUMBER, shell_complete=complete_node)
    @data_option
    @json_option
    def order(*, node: int, data: str, as_json: bool) -> None:
        from anel.cli.screen import emit
        from anel.supervisors.control import tell
        from anel.supervisors.data_folder import DataFolder

        done = tell(DataFolder(data), {"do": what or name, "node": node})
        emit({"node": node, "text": done}, as_json=as_json, text=lambda: done)

    return order


@click.command()
@click.argument("node", nargs=-1, type=NODE_NUMBER, shell_complete=complete_node)
@data_option
def restart(*, node: tuple[int, ...], data: str) -> None:
    """Stop and start each NODE of a running `anel up`, or all its nodes, one after another."""
    from anel.supervisors.control import tell
    from anel.supervisors.data_folder import DataFolder

    folder = DataFolder(data)
    nodes = folder.running()["nodes"]
    pids = {each["node"]: each.get("pid") for each in nodes}
    serving = {each["node"] for each in nodes if each.get("pid") and not each.get("paused")}
    # Those that are stopped or paused come first, so that no further node is down beside them.
    for number in sorted(node or pids, key=lambda number: number in serving):
        if pids.get(number):
            tell(folder, {"do": "drain", "node": number})
        click.echo(tell(folder, {"do": "start", "node": number}))


@click.command()
@click.argument("node", nargs=-1, type=NODE_NUMBER, shell_complete=complete_node)
@click.option("-f", "--follow", is_flag=True, help="Go on printing new events until Ctrl-C.")
@click.option(
    "-n",
    "--lines",
    type=click.IntRange(0),
    default=LINES_DEFAULT,
    show_default=True,
    help="How many of the last events to print first.",
)
@data_option
def logs(*, node: tuple[int, ...], follow: bool, lines: int, data: str) -> None:
    """Print the logs of a ring on this machine, or of each NODE, merged by time."""
    from anel.cli.local.logs import Logs
    from anel.supervisors.data_folder import DataFolder

    merged = Logs(DataFolder(data), node)
    for line in merged.last(lines):
        click.echo(line)
    if follow:
        with suppress(KeyboardInterrupt):
            for line in merged.follow():
                click.echo(line)


COMMANDS = (
    _order("start", "Start stopped node NODE of a running `anel up`; return once it is ready."),
    _order(
        "stop",
        "Stop node NODE gracefully: finish its requests and flush its data to disk.",
        what="drain",
    ),
    restart,
    _order("kill", "Kill node NODE with SIGKILL, as in a crash."),
    _order("pause", "Suspend node NODE's process: its connections stay open but unresponsive."),
    _order("resume", "Resume paused node NODE."),
    logs,
)
