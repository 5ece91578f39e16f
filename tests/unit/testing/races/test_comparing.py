"""Which parts of results and names are compared, and which of them a report shows."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from anel.testing.explore.origins import Sources
from anel.testing.explore.results import has_cursor
from anel.testing.races.excerpts import excerpt
from anel.testing.races.requests import Request, Touch
from anel.testing.races.values import plain


class Handle:
    def __init__(self, **attributes):
        vars(self).update(attributes)


def sources_with(role):
    sources = Sources(Path(__file__).parent, [], [])
    sources.assign(__file__, role)
    return sources


def test_a_handle_of_a_library_gives_its_own_data_but_not_its_library():
    result = Handle(id="7", app=Handle(cursor="x"), backends=[Handle(url="y")])
    library, application = sources_with("library"), sources_with("application")
    assert plain([result], library) == [
        {"id": "7", "app": "<Handle>", "backends": ["<Handle>"]}
    ]
    assert plain(result, application)["app"] == {"cursor": "x"}
    assert not has_cursor(result, None, library)
    assert has_cursor(result, None, application)


def test_a_cycle_is_followed_once():
    order = SimpleNamespace()
    order.lines = [SimpleNamespace(order=order)]
    assert plain(order) == {"lines": [{"order": "..."}]}


@pytest.mark.parametrize(
    ("value", "other", "shown"),
    [
        ({"a": 1, "id": "r1", "seat": 1}, {"a": 1, "id": "r2", "seat": 2}, "{seat: 1, ...}"),
        ({"a": 1, "b": {"c": 1, "d": 1}}, {"a": 1, "b": {"c": 1}}, "{b: {d: 1, ...}, ...}"),
        ({"a": 1}, {"a": 1, "b": 2}, "{...}"),
        ([1, {"a": 1, "b": 1}], [1, {"a": 1, "b": 2}], "[{b: 1, ...}, ...]"),
        ([1, 2, 2], [1, 2], "[2, 2, ...]"),
        ("<p>r1 has the seat 1</p>", "<p>r2 has the seat 2</p>", "'...the seat 1</p>'"),
        ({"a": 1, "id": "r1"}, {"a": 1, "id": "r2"}, "{a: 1, id: 'r1'}"),
        ({"a": 1}, None, "{a: 1}"),
    ],
)
def test_an_excerpt_has_what_differs_apart_from_random_words(value, other, shown):
    assert excerpt(value, [other], lambda word: word[1] not in ("r1", "r2")) == shown


def write_of(key):
    return Request("redis", "SET", key, [Touch(key)], is_write=True, content=None, client=None)


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        ("club-invitation-codes", "club-registered-members", False),
        ("club-invitation-codes", "not-in-the-first-run", False),
        ("orders2024", "orders2025", False),
        ("cart-5e6f7a", "user-8b9c0d", False),
        ("cart-5e6f7a", "cart-8b9c0d", True),
        ("job:5e6f7a", "job:8b9c0d", True),
    ],
)
def test_names_of_two_runs_differ_unless_only_their_random_parts_do(one, other, is_same):
    first_run = "club-invitation-codes orders2024 orders2025 cart-1a2b3c user-1a2b3c job:1a2b3c"
    lasting = {name for key in first_run.split() for name in write_of(key).names()}
    assert write_of(one).conflicts(write_of(other), lasting) is is_same
    assert not write_of(one).conflicts(write_of(other))
