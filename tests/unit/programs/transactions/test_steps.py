"""Under test: the version by which a read without locks notices a change."""

from anel.data import row
from anel.programs.rows import Rows
from anel.programs.transactions.steps import version_of


def version(**stamps):
    cells = {
        name.encode(): row.encode([row.cell(b"v", b"", at)]) for name, at in stamps.items()
    }
    return version_of(Rows(cells))


def test_a_row_from_the_future_does_not_hide_a_change_of_its_neighbour():
    assert version(future=10**18, present=5) == version(future=10**18, present=5)
    assert version(future=10**18, present=5) != version(future=10**18, present=6)
