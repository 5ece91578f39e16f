"""One thing that the doctor found."""

from typing import Literal, NamedTuple, TypeAlias

Level: TypeAlias = Literal["ok", "warning", "problem"]


class Finding(NamedTuple):
    """What was looked at, and how it is.

    Attributes:
        level: A problem keeps the node from starting or endangers data; a warning does not.
        part: config, clock, disk, limits, memory, network or copies.
        text: What is so; of a problem and a warning also what to do.
    """

    level: Level
    part: str
    text: str
