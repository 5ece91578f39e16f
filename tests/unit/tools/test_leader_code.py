"""Under test: tools.leader_code, on a small door with planted faults."""

from tools.leader_code import PACKAGE, SENTENCES, violations

IMPORTS = {"evaluator": ["rows", "ring"], "rows": [], "ring": [], "handler": ["session"]}
DOCSTRINGS = {"evaluator": SENTENCES[0], "rows": SENTENCES[2]}


def found(
    imports: dict[str, list[str]] | None = None, docstrings: dict[str, str] | None = None
) -> list[str]:
    graph = {"session": [], **IMPORTS, **(imports or {})}
    texts = dict.fromkeys(graph, "") | DOCSTRINGS | (docstrings or {})
    return list(
        violations(["evaluator"], graph, texts, sessions=["session"], door_side=["ring"])
    )


def test_a_door_that_keeps_the_rule_passes() -> None:
    assert found() == []


def test_an_evaluator_must_say_where_it_runs() -> None:
    (violation,) = found(docstrings={"evaluator": "Evaluates."})
    assert violation.startswith("evaluator: its docstring needs")


def test_what_it_imports_must_say_so_too_unless_its_package_does() -> None:
    imports = {"rows": ["types.new"], "types": [], "types.new": []}
    (violation,) = found(imports)
    assert violation.startswith("rows -> types.new: its docstring needs")
    assert found(imports, {"types": PACKAGE}) == []


def test_a_session_is_found_behind_other_modules() -> None:
    (violation,) = found({"ring": ["handler"]})
    assert violation.endswith("a session: evaluator -> ring -> handler -> session")


def test_a_module_that_says_so_is_checked_though_no_evaluator_imports_it() -> None:
    (violation,) = found(docstrings={"handler": SENTENCES[1]})
    assert violation.endswith("a session: handler -> session")
