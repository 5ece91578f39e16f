"""`anel accept-loss`: lets a damaged node serve without the rows that only it had."""

from anel.cli.admin.status import gather, named
from anel.cli.contact import Contact, ask_all
from anel.cli.screen import emit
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
    if not yes:
        click.echo(f"node {name}: {node['damage'] or 'no damage is known'}", err=True)
        click.confirm("Accept the loss of data that only its damaged store held?", abort=True)
    door = node["doors"].get("http")
    is_reached = door and ask_all([door], "/status").get(door)
    asked = Contact([door], "start the node first") if is_reached else contact
    asked.change("POST", "/accept-loss", {"node": node["id"]})
    text = f"node {name} continues with the data it has; `anel status` says what is left to do"
    emit({"node": node["id"]}, as_json=as_json, text=lambda: text)
