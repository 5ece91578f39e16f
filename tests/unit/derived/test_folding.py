"""What options make equal is compared as equal, and nothing else."""

import pytest

from anel.data.schema.keyspace import Index
from anel.data.types.parse import parse_type
from anel.derived.folding import fold_of, folded


@pytest.mark.parametrize(
    ("options", "text", "found"),
    [
        ({}, "José", "José"),
        ({"case_sensitive": "true", "normalize": "false", "ascii": "false"}, "José", "José"),
        ({"case_sensitive": "false"}, "JOSÉ", "josé"),
        ({"normalize": "true"}, "Jose\u0301", "José"),
        ({"ascii": "true"}, "José Łódź Straße", "Jose Lodz Strasse"),
        ({"case_sensitive": "false", "ascii": "true"}, "ÅNGSTRÖM", "angstrom"),
    ],
)
def test_texts_are_folded_as_the_options_say(
    options: dict[str, str], text: str, found: str
) -> None:
    fold = fold_of(options)
    assert (text if fold is None else fold(text)) == found


def test_elements_of_collections_are_folded_too() -> None:
    index = Index(b"", "i", "c", class_name="sai", options={"case_sensitive": "false"})
    for name in ("text", "ascii"):
        type_ = folded(parse_type(name), index)
        assert type_.sort_key(b"Ana") == parse_type(name).sort_key(b"ana")
    for name in ("set<text>", "list<text>"):
        (element,) = folded(parse_type(name), index).element_types
        assert element.sort_key(b"Ana") == parse_type("text").sort_key(b"ana")
    key, value = folded(parse_type("map<int, text>"), index).element_types
    assert key == parse_type("int")
    assert value.sort_key(b"Ana") == parse_type("text").sort_key(b"ana")
