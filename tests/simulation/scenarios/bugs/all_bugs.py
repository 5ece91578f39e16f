"""The bugs of all scenarios in this folder, by name."""

from importlib import import_module
from pathlib import Path

from tests.simulation.scenarios.bugs.bug import Bug

_FILES = sorted(Path(__file__).parent.glob("of_*.py"))
_MODULES = [import_module(f"{__package__}.{file.stem}") for file in _FILES]
BUGS: dict[str, Bug] = {bug.name: bug for module in _MODULES for bug in module.BUGS}
assert len(BUGS) == sum(len(module.BUGS) for module in _MODULES), "two bugs have one name"
