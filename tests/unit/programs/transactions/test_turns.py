"""The lines in which one node's transactions wait for each other."""

from anel.programs.transactions.turns import Turn, Turns


def test_a_turn_comes_when_it_is_first_in_all_its_lines():
    turns, (a, b, both, behind) = Turns(), [Turn() for _ in range(4)]
    come = []
    for turn, prefixes in ((a, [b"a"]), (b, [b"b"]), (both, [b"a", b"b"]), (behind, [b"b"])):
        turns.join(turn, prefixes)
        turn.has_come.when_fired(lambda turn=turn: come.append(turn))
    assert [turn.ahead for turn in (a, b, both, behind)] == [0, 0, 2, 1]
    turns.leave(b)
    assert come == []
    turns.leave(both)  # It gives up before its turn has come.
    assert come == [behind]
    turns.leave(a)
    turns.leave(behind)
    assert turns.waiting_for(b"a") == turns.waiting_for(b"b") == 0
