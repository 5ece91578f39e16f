"""Under test: what the repository says of itself is so: targets, pins, citations, tools."""

import re
import subprocess
import tomllib
from pathlib import Path

import pytest

from tests.docs.test_links import anchors
from tests.selection import FULL, SLOW
from tools import portability

ROOT = Path(__file__).resolve().parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
PIN = re.compile(r"([\w.-]+)==([\w.]+)")
CONSTRAINTS = [
    line
    for line in (ROOT / "constraints.txt").read_text().splitlines()
    if not line.startswith("#")
]
CITATION = r"(docs/[a-z0-9/-]+\.md)(?:#([\w-]+))?"


def name(requirement: str) -> str:
    """Cut a requirement to the name of its package, as registries spell it."""
    found = re.match(r"[\w.-]+", requirement)
    assert found is not None
    return found[0].lower().replace("_", "-")


def test_the_constraints_hold_one_exact_version_of_each_package_and_no_address():
    assert [line for line in CONSTRAINTS if not PIN.fullmatch(line)] == []
    assert len({name(line) for line in CONSTRAINTS}) == len(CONSTRAINTS)


def test_every_dependency_is_pinned():
    lists = [
        PROJECT["project"]["dependencies"],
        *PROJECT["project"]["optional-dependencies"].values(),
        *PROJECT["dependency-groups"].values(),
    ]
    needed = {name(need) for needs in lists for need in needs if isinstance(need, str)}
    assert needed - {name(line) for line in CONSTRAINTS} == set()


def test_users_get_the_version_of_rocksdict_that_is_tested():
    (tested,) = (line for line in CONSTRAINTS if name(line) == "rocksdict")
    assert f"{tested}; python_version < '3.15'" in PROJECT["project"]["dependencies"]


def makefiles() -> str:
    return "".join((ROOT / name).read_text() for name in ("Makefile", "examples/Makefile"))


def targets() -> dict[str, str]:
    """List the make targets with the words that `make help` prints beside them."""
    pattern = re.compile(r"^([a-z-]+):.*?## (.+)$", re.MULTILINE)
    return dict(pattern.findall(makefiles()))


def printed_by_make(*target: str) -> str:
    command = ["make", "--no-print-directory", *target]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout


def test_make_alone_lists_a_dozen_targets_and_the_way_to_the_rest() -> None:
    shown = [line.split()[1] for line in printed_by_make().splitlines()]
    assert (len(shown), shown[0], shown[-1]) == (12, "run", "help-all")


def test_make_help_all_lists_every_target() -> None:
    shown = printed_by_make("help-all")
    for target, words in targets().items():
        assert f"make {target} " in shown
        assert words in shown


def test_every_phony_target_says_what_it_does() -> None:
    phony = re.findall(r"^\.PHONY: (.+)$", makefiles(), re.MULTILINE)
    assert set(" ".join(phony).split()) == targets().keys()


def test_the_pages_name_only_targets_that_exist() -> None:
    pages = [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")]
    named = re.compile(r"(?:`|^)make ([a-z-]+)", re.MULTILINE)
    for page in pages:
        assert set(named.findall(page.read_text())) <= targets().keys(), page


def test_the_list_of_slow_tests_names_only_tests_that_exist() -> None:
    def exists(entry: str) -> bool:
        files, _, function = entry.partition("[")[0].partition("::")
        definition = "def " + function.replace("*", r"\w*") + r"\("
        return any(
            not function or re.search(definition, path.read_text("utf-8"))
            for path in ROOT.glob(files)
        )

    assert [entry for entry in sorted(SLOW | FULL) if not exists(entry)] == [], (
        "mend tests/slow.txt or tests/full.txt"
    )


def test_the_help_of_the_tools_is_executable() -> None:
    for script in (".ci/run", "tools/find_python.sh"):
        assert (ROOT / script).stat().st_mode & 0o111
        assert subprocess.run(["bash", "-n", script], cwd=ROOT, check=False).returncode == 0


def test_python_has_no_upper_bound() -> None:
    assert PROJECT["project"]["requires-python"] == ">=3.14"


def dead_citations(text: str) -> set[str]:
    """List the pages and sections that a text names, and that the manual lacks."""
    return {
        f"{page}#{anchor}"
        for page, anchor in re.findall(CITATION, text)
        if not (ROOT / page).exists() or (anchor and anchor not in anchors(ROOT / page))
    }


def test_the_code_cites_only_pages_and_sections_that_exist() -> None:
    folders = ("src", "deploy", "tests/simulation", "tests/process", "pyproject.toml")
    command = ["git", "grep", "-hIE", r"docs/[a-z0-9/-]+\.md", "--", *folders]
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True)
    assert dead_citations(found.stdout) == set()


def test_a_dead_citation_is_found() -> None:
    text = "docs/design/tour.md, docs/design/none.md and docs/design/tour.md#none."
    assert dead_citations(text) == {"docs/design/none.md#", "docs/design/tour.md#none"}


def test_the_index_of_the_design_lists_every_page() -> None:
    index = (ROOT / "docs/design/README.md").read_text()
    pages = {page.name for page in (ROOT / "docs/design").iterdir()} - {"README.md"}
    assert {page for page in pages if f"({page})" not in index} == set()


def test_every_module_of_anel_that_is_imported_exists() -> None:
    """An import inside a function or a script fails only when it is reached."""
    pattern = r"^ *from anel\.[a-z0-9_.]+ import "
    command = ["git", "grep", "-oE", pattern, "--", "src", "tests/*/test_*.py", "examples"]
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True)
    for line in found.stdout.splitlines():
        module = ROOT / "src" / line.split()[-2].replace(".", "/")
        assert module.with_suffix(".py").exists() or (module / "__init__.py").exists(), line


def test_what_differs_between_systems_is_in_one_package() -> None:
    if found := portability.all_complaints():
        pytest.fail("\n".join(found), pytrace=False)
