"""What every kind of backup target reports about a stored object."""

from typing import Literal, NamedTuple


class Listed(NamedTuple):
    """An object in a listing.

    Attributes:
        written_s: When it was written, by the target's own clock.
        is_archived: Whether it is in a storage class from which it cannot be read.
    """

    name: str
    size: int
    written_s: float
    is_archived: bool = False


class UnreadableError(Exception):
    """One object cannot be read, while the target itself works."""

    def __init__(self, fault: Literal["archived", "damaged", "missing", "unreadable"]) -> None:
        super().__init__(fault)
        self.fault = fault
