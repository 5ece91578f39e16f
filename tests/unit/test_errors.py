"""Anel's errors cross the boundaries of processes, as those of a pool's worker must."""

import pickle

import pytest

from anel import errors

KINDS = [kind for kind in errors.all_errors().values() if kind.__module__ == errors.__name__]


@pytest.mark.parametrize("kind", KINDS)
def test_an_error_that_a_node_sent_survives_pickling(kind):
    error = errors.error_of(kind.code, "what happened")
    error.add_note("a note")
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), copy.args, copy.__notes__) == (kind, ("what happened",), ["a note"])
