"""Check the house rules that no off-the-shelf linter knows.

* every module opens with a docstring;
* every module that does something has a test file of its name, or is imported by a test or by a
  tested module of its component (a top-level package, or a door);
* no module imports itself through others, in the package or beside it;
* no folder of the package has more than 25 modules, and no module more than 800 lines;
* no text in the repository names a folder of somebody's machine, and none is very large.
"""

import ast
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from pathlib import PurePosixPath

from anel.registry import DOORS, FIRST_COPY
from tools.source import ROOT, Complaint, Source, sources

CHECKED = ("src", "tests", "tools", "bench", "demo", "examples")
FILE_BYTES_MAX = 200_000
# Beyond these a folder holds more than one idea, and a module does more than one job.
FOLDER_MODULES_MAX = 25
MODULE_LINES_MAX = 800

# Modules that tests reach without importing them.
RUN_AS_PROGRAMS = {
    "anel.cli.main": "tests/process and tests/clients run the command `anel`",
    "anel.supervisors.node_shell": "each node of `anel up` is a process that runs it",
    "anel.supervisors.node_thread": "tests/process/commands/test_up.py runs `anel up --in-process`",
    "anel.chaos.programs": "tests/process/commands/test_chaos_exec.py runs `anel chaos --exec`",
    "anel.runtime.process": "`anel node` runs it",
    "anel.runtime.standby": "tests/process/commands/test_pods.py probes a node that has left",
    **{
        view.browse.partition(":")[
            0
        ]: "tests/clients/all_ports/test_data_views.py opens every view"
        for door in DOORS.values()
        for view in door.views.values()
    },
    **{
        place.partition(":")[0]: "tests/clients/all_ports/test_top.py runs `anel top`"
        for door in DOORS.values()
        for place in door.usage.values()
    },
    "anel.doors.kit.usage": "tests/clients/all_ports/test_top.py runs `anel top`",
    "anel.testing.plugin": "pytest loads it",
    FIRST_COPY.partition(":")[0]: "each test with a first-copy keyspace imports it",
    **{
        module: "each test with a node opens this door"
        for door in DOORS.values()
        for module in door.modules
    },
}
# Larger than a text should be, each for a reason that was weighed.
LARGE_FILES = re.compile(r"^tests/(golden|formats|vectors)/|\.png$|^docs/.*\.svg$")

SOMEBODYS_FOLDER = re.compile(r"(?<![\w.])/(?:home|Users|root|work)/[\w.-]+")
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


def undescribed(source: Source) -> Iterator[Complaint]:
    """Yield the module if it has code and no docstring."""
    if source.text.strip() and ast.get_docstring(source.tree) is None:
        yield source.complain(1, "the module does not say what it is for")


def too_long(source: Source) -> Iterator[Complaint]:
    """Yield the module if it has too many lines."""
    if (lines := len(source.text.splitlines())) > MODULE_LINES_MAX:
        yield source.complain(
            1, f"{lines} lines, more than {MODULE_LINES_MAX}: split it by idea"
        )


def redefined(source: Source) -> Iterator[Complaint]:
    """Yield the constants that a module sets twice, where the second silently wins."""
    seen = set()
    for statement in source.tree.body:
        for target in statement.targets if isinstance(statement, ast.Assign) else ():
            if isinstance(target, ast.Name) and target.id.isupper():
                if target.id in seen:
                    yield source.complain(statement.lineno, f"{target.id} is set twice")
                seen.add(target.id)


def crowded(package: list[Source]) -> Iterator[Complaint]:
    """Yield the folders that have too many modules; `__init__.py` does not count."""
    paths = (PurePosixPath(source.path) for source in package)
    counts = Counter(path.parent for path in paths if path.name != "__init__.py")
    for folder, count in counts.items():
        if count > FOLDER_MODULES_MAX:
            text = f"{count} modules, more than {FOLDER_MODULES_MAX}: group them by idea"
            yield Complaint(str(folder), 1, text)


def imported(source: Source) -> Iterator[str]:
    """Yield the dotted names that a module imports, and those that it imports from each."""
    for node in ast.walk(source.tree):
        if isinstance(node, ast.Import):
            yield from (name.name for name in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield node.module
            yield from (f"{node.module}.{name.name}" for name in node.names)


def untested(package: list[Source], tests: list[Source]) -> Iterator[Complaint]:
    """Yield the modules that do something and that no test reaches inside their own component."""
    reached = {name for test in tests for name in imported(test)}
    reached |= RUN_AS_PROGRAMS.keys()
    test_files = {test.path for test in tests}
    reached |= {dotted_name(each) for each in package if unit_test_of(each) in test_files}
    waiting = [source for source in package if does_something(source)]
    imports = {source.path: set(imported(source)) for source in package}
    grown = True
    while grown:
        here = [source for source in waiting if dotted_name(source) in reached]
        waiting = [source for source in waiting if source not in here]
        for source in here:
            own = component(dotted_name(source))
            reached |= {name for name in imports[source.path] if component(name) == own}
        grown = bool(here)
    for source in waiting:
        yield source.complain(1, f"no test reaches it: expected {unit_test_of(source)}")


def unit_test_of(source: Source) -> str:
    """Return the path of the test file that is named after a module."""
    path = PurePosixPath(source.path)
    return str(PurePosixPath("tests/unit", *path.parts[2:-1], f"test_{path.name}"))


def component(module: str) -> list[str]:
    """Return the top-level package of a module, or its door, as the parts of a dotted name."""
    folders = module.split(".")[:-1]
    return folders[: 3 if folders[1:2] == ["doors"] else 2]


def circles(package: list[Source]) -> Iterator[Complaint]:
    """Yield a module that imports itself through others, and the way, if there is any."""
    modules = {dotted_name(source): source for source in package}
    graph = {}
    for name, source in modules.items():
        # Scripts and the ledger's package import from their example's folder.
        example = re.match(r"examples\.\w+\.", name)
        roots = ("", example[0]) if example else ("",)
        named = {root + other for other in imported(source) for root in roots}
        found = (named & modules.keys()) - {name}
        packages = {other.rpartition(".")[0] for other in found}  # Named for a part of them.
        graph[name] = found - packages
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        way: list[str] = error.args[1]
        yield modules[way[0]].complain(1, "imports in a circle: " + " <- ".join(way))


def dotted_name(source: Source) -> str:
    """Write the name by which a module of the package is imported."""
    name = source.path.removeprefix("src/").removesuffix(".py").removesuffix("/__init__")
    return name.replace("/", ".")


def does_something(source: Source) -> bool:
    """Tell whether a module has a function with a body of its own; a Protocol's has none."""
    return any(
        not all(is_text(statement) for statement in node.body)
        for node in ast.walk(source.tree)
        if isinstance(node, FUNCTIONS)
    )


def is_text(statement: ast.stmt) -> bool:
    """Tell whether a statement is a docstring, or the `...` of a Protocol."""
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)


def texts() -> Iterator[Complaint]:
    """Yield what is wrong with the files that git keeps: foreign folders, and great size."""
    listing = subprocess.run(
        ["git", "ls-files", "-z"], cwd=ROOT, check=True, capture_output=True, text=True
    ).stdout
    for path in filter(None, listing.split("\0")):
        file = ROOT / path
        if not file.is_file():
            continue
        content = file.read_bytes()
        if len(content) > FILE_BYTES_MAX and not LARGE_FILES.search(path):
            yield Complaint(path, 1, f"{len(content)} bytes, more than {FILE_BYTES_MAX}")
        if b"\0" not in content:
            yield from foreign_folders(path, content.decode(errors="replace"))


def foreign_folders(path: str, text: str) -> Iterator[Complaint]:
    """Yield the lines that name a folder of somebody's machine."""
    for number, line in enumerate(text.splitlines(), 1):
        if found := SOMEBODYS_FOLDER.search(line):
            yield Complaint(path, number, f"{found[0]} exists on one machine only")


def main() -> int:
    """Print every complaint about the tree; return 1 if there is any."""
    everything = list(sources(*CHECKED))
    found = [complaint for source in everything for complaint in undescribed(source)]
    package = [s for s in everything if s.path.startswith("src/")]
    found += untested(package, [s for s in everything if s.path.startswith("tests/")])
    found += circles([s for s in everything if not s.path.startswith("tests/")])
    found += crowded(package)
    found += [complaint for source in everything for complaint in too_long(source)]
    found += [complaint for source in package for complaint in redefined(source)]
    found += texts()
    sys.stdout.writelines(f"{complaint}\n" for complaint in sorted(found))
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
