"""`anel accept-loss`: lets a damaged or passed node go on without the rows that only it had."""

from anel import manual
from anel.cli.admin.status import gather, named
from anel.cli.contact import Contact, ask_all
from anel.cli.screen import emit
from anel.storage.integrity.notes import aside_in
from anel.supervisors.data_folder import DataFolder


def accept_loss(
    contact: Contact, folder: DataFolder, name: str, *, yes: bool, as_json: bool
) -> None:
    """Tell a node to accept its data loss, after confirmation.

    Raises:
        CommandFailed: The node does not exist or cannot be reached.
        InvalidRequest: The node's recovery is not waiting for lost data.
    """
    import click

    node = named(gather(contact, folder), name)
    is_passed = node["is_passed"]
    question = "Accept the loss of data that only its damaged store held?"
    if is_passed:
        question = "Delete all its rows of serial tables?"
        backup = (
            f"`anel backup --node {node['node']} --to FOLDER{folder.option}`"
            if "node" in node
            else "`anel backup --data DIR --to FOLDER` on its machine"
        )
        click.echo(
            f"node {name} was passed, and may have the last copy of some rows. This command "
            f"deletes them; {backup} saves them first",
            err=True,
        )
    elif node["lacks_serial_rows"] and not node["damage"]:
        question = "Give up the serial rows and log entries that only this node has or had?"
    elif not yes:
        click.echo(f"node {name}: {node['damage'] or 'no damage is known'}", err=True)
    aside = aside_in(node["damage"])
    if aside and not yes:
        click.echo(
            "The node would go on WITHOUT ANY of the data in that store. Try `anel salvage` "
            f"first, which recovers all that can be read; see {manual.DAMAGE}",
            err=True,
        )
    if not yes:
        click.confirm(question, abort=True)
    door = node["doors"].get("http")
    is_reached = door and ask_all([door], "/status").get(door)
    asked = Contact([door], "start the node first") if is_reached else contact
    asked.change("POST", "/accept-loss", {"node": node["id"]})
    goes_on = (
        "drops its serial rows once an undamaged node answers"
        if is_passed
        else "continues with the data it has"
    )
    text = f"node {name} {goes_on}; `anel status` says what is left to do"
    if aside:
        text += f"\nkeep {aside}, which was set aside: `anel salvage` can still read it"
    emit({"node": node["id"]}, as_json=as_json, text=lambda: text)
