"""The errors of `anel up` and of the commands that reach it."""

from anel.errors import CommandFailed


class DataInUse(CommandFailed, code="L2"):
    """Another `anel up` runs on the same data folder."""


class PortTaken(CommandFailed, code="L3"):
    """A port that the ring needs is held by another process."""


class NothingRuns(CommandFailed, code="L4"):
    """No `anel up` runs on this data folder."""


class NoRing(NothingRuns):
    """The folder holds no ring; `is_default` if the user has not chosen it."""

    def __init__(self, message: str, *, is_default: bool) -> None:
        super().__init__(message)
        self.is_default = is_default


class RingDiffers(CommandFailed, code="L6"):
    """The data folder holds another ring than the one asked for."""


class NodeFailed(CommandFailed, code="L7"):
    """A node did not start, stop, or execute a command."""
