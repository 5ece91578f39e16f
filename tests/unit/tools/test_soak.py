"""A soak goes on where the last one ended."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tools import soak
from tools.soak_courses import COURSES
from tools.soak_state import BAD, HOURS, Played, State, load, save

pytestmark = pytest.mark.sim


def played(number: int, *, bad: bool = False) -> Played:
    complaints = ["a write was lost"] if bad else []
    return Played(f"anel sim --seed {number}", {"plain": 1, HOURS: 0.25, BAD: bad}, complaints)


@pytest.mark.parametrize(
    ("course", "number", "command"),
    [
        ("plain", 7, "anel sim --seed 3 --cql"),
        ("conditional", 9, "anel sim --seed 9 --cql --conditional"),
        ("changes", 10, "anel sim --seed 1 --nodes 5 --minutes 0.25 --cql --changes --purges"),
        ("changes", 5, "anel sim --seed 0 --nodes 5 --minutes 0.25 --changes --routing chord"),
    ],
)
def test_a_play_is_counted_and_can_be_played_again(
    course: str, number: int, command: str
) -> None:
    one = soak.play(course, number)
    assert one.command == command
    assert one.complaints == []
    assert one.counts[HOURS] > 0
    assert one.counts[BAD] == 0
    what_clients_did = ("writes acknowledged", "answered", "conditional answers")
    assert any(one.counts.get(column, 0) > 0 for column in what_clients_did)


def test_a_state_is_read_back_as_it_was(tmp_path: Path) -> None:
    path = tmp_path / "new/state.json"
    assert load(path) == State()
    state = State()
    state.count("abc", [played(0), played(1), played(2, bad=True)])
    save(path, state)
    again = load(path)
    assert again == state
    assert again.next == 3
    assert again.sums == {"abc": {"plain": 3, HOURS: 0.75, BAD: 1}}
    assert [(bad["commit"], bad["command"]) for bad in again.bad] == [
        ("abc", "anel sim --seed 2")
    ]


def test_a_soak_goes_on_where_the_last_one_ended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    asked: list[int] = []

    def batches(
        name: str, first: int, until: int | None, processes: int
    ) -> Iterator[list[Played]]:
        assert (name, until, processes) == ("plain", 4, 1)
        asked.append(first)
        yield [played(first), played(first + 1, bad=True)]

    monkeypatch.setattr(soak, "batches", batches)
    monkeypatch.setattr(soak, "commit", lambda: "abc")
    path = tmp_path / "state.json"
    soak.soak("plain", path, 4, 1)
    soak.soak("plain", path, 4, 1)
    assert asked == [0, 2]
    assert "BAD: anel sim --seed 3\n  a write was lost\n" in capsys.readouterr().out


def test_a_sample_plays_as_many_of_each_course_and_fails_if_one_is_bad(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def batches(name: str, first: int, until: int, _: int) -> Iterator[list[Played]]:
        yield [
            played(number, bad=(name, number) == ("groups", 11))
            for number in range(first, until)
        ]

    monkeypatch.setattr(soak, "batches", batches)
    monkeypatch.setattr("sys.argv", ["soak", "--seeds", "4", "--first", "10"])
    assert soak.main() == 1
    printed = capsys.readouterr().out
    assert printed.count(": 4 plays, 1.0 simulated hours") == len(COURSES)
    assert printed.count("BAD: anel sim --seed 11\n") == printed.count("1 bad") == 1


def test_a_commit_is_named() -> None:
    assert soak.commit().removesuffix("-dirty").isalnum()
