"""Under test: tests/conftest.py: a property test sees the same examples in every run."""

from importlib import import_module

from hypothesis import given, settings
from hypothesis import strategies as st


def examples() -> list[int]:
    drawn: list[int] = []

    @settings(max_examples=200)
    @given(st.integers())
    def draw(number: int) -> None:
        drawn.append(number)

    draw()
    return drawn


def test_examples_do_not_depend_on_what_was_imported(tmp_path_factory, monkeypatch) -> None:
    before = examples()
    folder = tmp_path_factory.mktemp("source")  # Hypothesis passes over the files of tests.
    (folder / "many_constants.py").write_text(f"NUMBERS = {list(range(10**9, 10**9 + 500))}")
    monkeypatch.syspath_prepend(folder)
    import_module("many_constants")
    assert examples() == before
