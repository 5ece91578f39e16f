"""Definitions are cut into pieces in an order in which each can be created."""

from functools import reduce

from anel.data.schema import pieces
from anel.data.schema.pieces import dependencies_first, pieces_of
from anel.data.schema.schema import Schema, decode, encode
from anel.limits import MIB
from tests.kit.large_schemas import schema_of


def test_the_pieces_are_the_whole_and_only_a_lone_definition_exceeds_one():
    schema = schema_of(40, 3 * MIB)
    cut = list(pieces_of(schema))
    assert reduce(Schema.merge, cut) == schema
    (large,) = (each for each in cut if len(encode(each)) > pieces.PIECE_BYTES)
    assert list(large.states["shop"].tables) == ["t0"]


def test_a_type_comes_before_the_types_and_tables_that_use_it(monkeypatch):
    monkeypatch.setattr(pieces, "PIECE_BYTES", 1)
    by_name = decode(encode(schema_of(2, 2 * MIB)))
    states = filter(None, (each.states.get("shop") for each in pieces_of(by_name)))
    names = [name for state in states for name in (*state.types, *state.tables)]
    assert names == ["z_inner", "a_outer", "t0", "t1"]


def test_cycles_and_unknown_names_do_not_keep_anything_out():
    assert list(dependencies_first({"a": "bc", "b": "c?", "c": "a"})) == ["c", "b", "a"]
