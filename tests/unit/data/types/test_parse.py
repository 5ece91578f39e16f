"""Names of types: what they mean, their canonical form, what may be within what."""

import pytest

from anel.data.schema.schema import UserType
from anel.data.types.parse import parse_type
from anel.errors import InvalidRequest

TYPES = {
    "home": UserType("k", "home", (("street", "text"),)),
    "My Type": UserType("k", "My Type", (("a", "list<int>"),)),
}


@pytest.mark.parametrize(
    ("name", "canonical"),
    [
        ("varchar", "text"),
        ("INT", "int"),
        (" map < text , frozen< list<int> > > ", "map<text, frozen<list<int>>>"),
        ("frozen<list<list<int>>>", "frozen<list<frozen<list<int>>>>"),
        ("tuple<int, list<text>>", "frozen<tuple<int, frozen<list<text>>>>"),
        ("frozen<tuple<int>>", "frozen<tuple<int>>"),
        ("vector<float, 3>", "vector<float, 3>"),
        ("list<vector<frozen<home>, 2>>", "list<vector<frozen<home>, 2>>"),
        ("home", "home"),
        ('frozen<"My Type">', 'frozen<"My Type">'),
        ("map<int, varchar>", "map<int, text>"),
    ],
)
def test_a_name_becomes_canonical(name: str, canonical: str) -> None:
    found = parse_type(name, TYPES.get)
    assert found.name == canonical
    assert parse_type(found.name, TYPES.get) == found


@pytest.mark.parametrize(
    ("name", "is_multicell"),
    [
        ("list<int>", True),
        ("frozen<list<int>>", False),
        ("home", True),
        ("frozen<home>", False),
        ("tuple<int>", False),
        ("vector<int, 2>", False),
        ("int", False),
    ],
)
def test_only_unfrozen_collections_and_user_types_have_many_cells(
    name: str,
    *,
    is_multicell: bool,
) -> None:
    assert parse_type(name, TYPES.get).is_multicell is is_multicell


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("nothing", "Unknown type nothing"),
        ("list<int", "Unknown type list<int"),
        ("list<int>>", "Unknown type list<int>>"),
        ("list<>", "Unknown type list<>"),
        ("bag<int>", "Unknown type bag<int>"),
        ("vector<int, a>", "Unknown type vector<int, a>"),
        (
            "list<list<int>>",
            "Non-frozen collections are not allowed inside collections: list<list<int>>",
        ),
        ("set<home>", "Non-frozen UDTs are not allowed inside collections: set<home>"),
        ("list<counter>", "Counters are not allowed inside collections: list<counter>"),
        ("set<duration>", "Durations are not allowed inside sets: set<duration>"),
        ("map<duration, int>", "Durations are not allowed as map keys: map<duration, int>"),
        ("frozen<int>", "frozen<> is only allowed on collections, tuples, and user-defined"),
        ("vector<int, 0>", "vectors may only have positive dimensions; given 0"),
        ("vector<int, 99999999999>", "vectors may have at most 65536 dimensions"),
        ("frozen<" + "list<" * 100 + "int" + ">" * 101, "Types may be nested at most 50 deep"),
    ],
)
def test_a_name_that_is_no_type_is_refused(name: str, message: str) -> None:
    with pytest.raises(InvalidRequest) as refused:
        parse_type(name, TYPES.get)
    assert refused.value.text.startswith(message)


def test_types_without_user_types_are_parsed_once() -> None:
    assert parse_type("list<int>") is parse_type("list<int>")
    assert parse_type("list<frozen<home>>", TYPES.get) is not parse_type(
        "list<frozen<home>>", TYPES.get
    )


def test_a_user_type_that_gained_a_field_is_another_type() -> None:
    wider = UserType("k", "home", (("street", "text"), ("number", "int")))
    assert parse_type("home", TYPES.get) != parse_type("home", lambda _: wider)
