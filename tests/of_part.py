"""Run the tests that are nearest to one package, whatever their marks: `make test-of PART=raft`.

    python -m tests.of_part PART [OPTIONS OF PYTEST]

These are the package's unit tests, the scenarios whose files import it, and the guards of the
README's promises whose mechanisms are in it.
"""

import inspect
import re
import subprocess
import sys

from tests.guards import GUARDS
from tests.simulation.scenarios.bugs.all_bugs import BUGS
from tools.source import ROOT

_SCENARIOS = "tests/simulation/test_bug_scenarios.py"


def parts() -> list[str]:
    """List the packages that have a folder of unit tests, such as `raft` and `doors/resp`."""
    sources = ROOT / "src/anel"
    packages = (each.parent.relative_to(sources) for each in sources.glob("*/**/__init__.py"))
    return sorted(each.as_posix() for each in packages if (ROOT / "tests/unit" / each).is_dir())


def choose(part: str) -> list[str]:
    """Return the folder and the ids of a part's tests, as pytest takes them."""
    folder = f"tests/unit/{part}"
    imports_part = re.compile(rf"^from anel\.{part.replace('/', '[.]')}\b", re.MULTILINE)
    others = [guard.test for guard in GUARDS if guard.source.startswith(f"{part}/")]
    for bug in BUGS.values():
        if imports_part.search(inspect.getsource(sys.modules[bug.scenario.__module__])):
            others.append(
                f"{_SCENARIOS}::test_a_scenario_ends_well[quiet-{bug.scenario.__name__}]"
            )
            others.append(f"{_SCENARIOS}::test_a_scenario_fails_with_its_bug[quiet-{bug.name}]")
    return [folder, *sorted({test for test in others if not test.startswith(f"{folder}/")})]


def main(part: str, *options: str) -> int | str:
    """Return pytest's exit code, or the message for a wrong part."""
    part, known = part.strip("/").replace(".", "/"), parts()
    if part not in known:
        outermost = ", ".join(each for each in known if "/" not in each)
        return (
            f"unknown PART {part!r}: use one of {outermost}, or a package in one, as doors/resp"
        )
    command = [sys.executable, "-m", "pytest", *options, *choose(part)]
    return subprocess.run(command, cwd=ROOT, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:] or [""]))
