"""The layout of `anel --help`, which groups the commands by task, and shell completion."""

from typing import Any

import click
from click.shell_completion import get_completion_class

# Each summary fits on one line of an 80-column terminal; a command's own help says more.
GROUPS = {
    "Run a ring on this machine": {
        "up": "Start a ring and run it until Ctrl-C.",
        "down": "Stop the ring.",
        "logs": "Show or follow the nodes' logs, merged by time.",
        "branch": "Make a writable twin of a ring or of a backup.",
    },
    "Look at a ring": {
        "status": "Show whether the ring is well, and what to do next.",
        "ring": "Show which node holds which token range.",
        "lookup": "Show a key's token and replicas.",
        "why": "Show each replica's copy of a key, and which write won.",
        "top": "Show the hottest keys, and what takes the space.",
        "functions": "Show the functions, their lag and their output.",
    },
    "Work with data": {
        "get": "Print the value of a key.",
        "set": "Set a key.",
        "put": "Set a key unless it exists.",
        "update": "Set a key if it exists.",
        "del": "Delete a key.",
        "keyspace": "List, create, alter and drop keyspaces.",
        "files": "Store and fetch files of any size.",
        "seed": "Serve the files to BitTorrent clients.",
        "copy": "Copy Redis, S3, Kafka or CQL data to another server.",
    },
    "Break a ring": {
        "kill": "Kill a node, as in a crash.",
        "stop": "Stop a node gracefully.",
        "start": "Start a stopped node.",
        "restart": "Stop and start nodes, one after another.",
        "pause": "Suspend a node's process.",
        "resume": "Resume a paused node.",
        "chaos": "Inject random faults under load, and check the result.",
        "explore": "Find retry bugs in a program of your own.",
    },
    "Grow and shrink a ring": {
        "add": "Add nodes.",
        "leave": "Move a live node's data away and remove the node.",
        "decommission": "The same as leave.",
        "remove": "Remove a dead node for good.",
        "replace": "Replace a dead node with a new one.",
    },
    "Run in production": {
        "init": "Write the settings, certificates and units of machines.",
        "node": "Run one node from a configuration file, or from variables.",
        "ready": "Check that a node is ready, as a container's health check.",
        "config": "Print a commented default configuration.",
        "doctor": "Check a node's settings, machine and network.",
        "certs": "Create and inspect TLS certificates.",
        "role": "Manage who may log in, and their permissions.",
        "declare": "Show or apply what differs from the declaration.",
        "backup": "Back up a running ring.",
        "restore": "Restore a backup into a running ring.",
        "limit": "List or set the size limits of Redis databases and buckets.",
        "reclaim": "Free the disk space of deleted data now.",
        "salvage": "Save what is readable in damaged stores.",
        "accept-loss": "Let a damaged node serve without the data it lost.",
    },
    "Simulate and learn": {
        "sim": "Simulate a ring under random faults from a seed.",
        "scenario": "Play a script on a simulated ring.",
        "lab": "Run the experiments of the papers behind Anel.",
    },
    "Other": {
        "completion": "Print a script that lets Tab complete these commands.",
        "help": "Explain a command.",
        "version": "Show the version.",
    },
}

# The upgrade step for each removed option, by its command and its name.
REMOVED_OPTIONS = {
    ("up", "--agreement"): "omit it, since every ring uses Raft groups",
    ("sim", "--agreement"): "omit it, since every ring uses Raft groups",
    (
        "ring",
        "--use-groups",
    ): "drop this command, since a ring switches to Raft groups by itself",
}


class Commands(click.Group):
    """The top-level click group, whose help lists the commands by task.

    A command that is missing from `GROUPS` is listed last, with its own summary.
    """

    def add_command(self, cmd: click.Command, name: str | None = None) -> None:
        summaries = (group.get(name or cmd.name or "") for group in GROUPS.values())
        cmd.short_help = next(filter(None, summaries), None) or _first_paragraph(cmd)
        super().add_command(cmd, name)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        command = super().get_command(ctx, cmd_name)
        if isinstance(command, click.Group):
            for each in command.commands.values():  # Click would cut their summaries short.
                each.short_help = each.short_help or _first_paragraph(each)
        return command

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except click.NoSuchOption as error:
            name = error.option_name
            if step := REMOVED_OPTIONS.get((ctx.invoked_subcommand or "", name)):
                raise click.UsageError(f"{name} was removed: {step}", error.ctx) from None
            raise

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, self.commands))
        listed = [name for group in GROUPS.values() for name in group]
        others = [name for name in self.commands if name not in listed]
        for title, group in GROUPS.items():
            names = [*group, *others] if title == "Other" else group
            with formatter.section(title):
                formatter.write_dl(
                    [
                        (name.ljust(width), self.commands[name].short_help or "")
                        for name in names
                    ]
                )
        click.Command.format_options(self, ctx, formatter)


def _first_paragraph(command: click.Command) -> str:
    return " ".join((command.help or "").partition("\n\n")[0].split())


@click.command(name="help")
@click.argument("command", nargs=-1)
@click.pass_context
def explain(context: click.Context, command: tuple[str, ...]) -> None:
    """List the commands, or explain one: anel help backup verify."""
    context = context.find_root()
    for name in command:
        group = context.command
        found = group.get_command(context, name) if isinstance(group, click.Group) else None
        if found is None:
            raise click.UsageError(f"No such command {name!r}.", context)
        context = click.Context(found, context, name)
    click.echo(context.get_help())


@click.command()
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
@click.pass_context
def completion(context: click.Context, shell: str) -> None:
    """Print a script that lets Tab complete commands, options and node numbers.

    \b
    bash:  eval "$(anel completion bash)"      in ~/.bashrc
    zsh:   eval "$(anel completion zsh)"       in ~/.zshrc, after compinit
    fish:  anel completion fish | source       in ~/.config/fish/config.fish
    """
    script = get_completion_class(shell)
    assert script is not None
    click.echo(script(context.find_root().command, {}, "anel", "_ANEL_COMPLETE").source())
