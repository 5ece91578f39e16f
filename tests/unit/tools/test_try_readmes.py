"""Under test: tools.try_readmes finds the pages' commands, and notices those that fail."""

import re
from contextlib import ExitStack
from pathlib import Path

import pytest

from tools import try_readmes
from tools.try_readmes import RULES, Rule, Terminal, adapted, commands, pages, plan

PAGE = """\
```sh
make run    # a comment
```
`make run` prints `a table`; then `anel add`, or `make demo`.
```python
print('hi')
```
"""
ALL = [command for _, found in plan() for command in found]


def test_blocks_and_commands_in_the_text_are_found_once() -> None:
    first, second, python = commands(PAGE, elsewhere={"make run", "make demo"})
    assert (first, second) == ("make run", "anel add")
    assert python.startswith("python -c 'print(")


def test_a_session_has_its_commands_after_a_dollar() -> None:
    assert commands("```console\n$ anel get k\nv\n```\n", set()) == ["anel get k"]


def test_the_chapters_examples_are_tried_beside_the_readmes_ring() -> None:
    names = "dht chord overlays dynamo cassandra pipeline swarm ledger shop queues orders"
    tried = dict(plan())["README.md"]
    assert tried[0] == "make run"
    assert {f"make example NAME={name}" for name in names.split()} <= set(tried)


@pytest.mark.parametrize("pattern", RULES)
def test_a_rule_is_about_a_command_of_some_page(pattern: str) -> None:
    assert any(re.fullmatch(pattern, command) for command in ALL)


@pytest.mark.parametrize("page", pages())
def test_no_command_hides_in_an_indented_block(page: str) -> None:
    text = try_readmes.BLOCK_OR_SPAN.sub("", (try_readmes.ROOT / page).read_text())
    assert not re.search(r"\n\n    \S", text)


def test_no_command_reaches_a_port_that_is_not_shifted() -> None:
    for command in ALL:
        line, _ = adapted(command, 20_000)
        for port in re.findall(r"(?:127\.0\.0\.1[: ]|-p |port=)(\d+)", line):
            assert port == "0" or int(port) > 20_000, command


def test_a_failure_and_a_server_that_ends_are_noticed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(RULES, "echo (up|down).*", Rule(ready="up"))
    with ExitStack() as stack:
        terminal = Terminal(tmp_path, 0, stack, is_bare=True)
        assert terminal.run("command -v git && ! command -v redis-cli") == ""
        assert terminal.run("test -f Makefile && test ! -e .venv") == ""
        assert terminal.run("echo why; exit 3").splitlines() == [
            "ended with exit code 3: echo why; exit 3",
            "    why",
        ]
        assert terminal.run("echo up; exec sleep 600") == ""
        assert terminal.run("echo down").startswith("ended with exit code 0")
