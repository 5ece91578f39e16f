"""Keeps the commands of backups from a running ring whose release is below the floor."""

from anel import __version__
from anel.errors import CommandFailed
from anel.internode.releases import is_too_old


def refuse_old_ring(release: str) -> None:
    """Raise CommandFailed if this command cannot work with a node that runs `release`."""
    if is_too_old(release):
        raise CommandFailed(
            f"the ring runs release {release}, and this command is of release {__version__}: use "
            "the command of the ring's release, or upgrade the ring first"
        )
