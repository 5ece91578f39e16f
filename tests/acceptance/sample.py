"""What a door contributes to the table of promises: one small sample of each kind of its data.

The module that a door names in `anel.registry` has

    SAMPLES      a list of `Sample`
    is_refusal   a function that returns whether an exception means "you lack the right"
    eavesdrop    a context manager: it takes `Clients`, opens every channel on which the door shows
                 data unasked or lists it, and yields a list that holds all it heard on exit
"""

from collections.abc import Mapping
from importlib import import_module
from types import MappingProxyType, ModuleType
from typing import NamedTuple

from anel.registry import DOORS
from tests.acceptance.clients import Clients
from tests.acceptance.old_release import PREVIOUS

SECRET = "s3cr3t"
"""Part of every key and value of every sample; not of the names of tables, which are public."""

OPERATIONS = (
    *("restore", "merge", "purge"),
    *("kill", "lost_disk", "join", "leave", "replace", "heal", "pass", "return"),
    *("rights", "requests", "failures", "status"),
    "upgrade",
)


class Manual(NamedTuple):
    """Where the manual says that a promise does not hold: a page below docs/, and its words."""

    page: str
    words: str


class Sample:
    """One kind of data, used through a real client.

    Attributes:
        name: Unique among all doors.
        exempt: The operations whose promise this kind does not keep, on purpose.
        since: The first release whose rings can hold the sample; 0.3 stands for earlier ones too.
        is_in_0_2: Release 0.2 had this kind. `tests/formats` holds what it wrote of the
            sample, so run `tests.formats.make_samples` after changing `write` or `read`.
    """

    name: str
    exempt: Mapping[str, Manual] = MappingProxyType({})
    since = (0, 3)
    is_in_0_2 = False

    def write(self, clients: Clients) -> None:
        """Create the sample in a ring that lacks it, and delete or overwrite a part of it."""
        raise NotImplementedError

    def change(self, clients: Clients, number: int) -> None:
        """Change the sample, so that `read` differs; each call has a greater number.

        Remove a part where `--merge` promises not to bring it back. Errors are not caught.
        """
        raise NotImplementedError

    def read(self, clients: Clients) -> object:
        """Return all of the sample, in every way that it can be read, with a stable `repr`."""
        raise NotImplementedError


def modules() -> dict[str, ModuleType]:
    """Import the doors' samples, by door; a door without any fails every test."""
    return {name: import_module(f"tests.acceptance.samples.{name}") for name in DOORS}


def samples(*operations: str) -> list[Sample]:
    """List the samples that must keep the promises of these operations."""
    assert set(operations) <= set(OPERATIONS)
    return [
        sample
        for module in modules().values()
        for sample in module.SAMPLES
        if sample.exempt.keys().isdisjoint(operations)
        if "upgrade" not in operations or sample.since <= PREVIOUS
    ]
