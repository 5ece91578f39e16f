"""Shrinks thresholds in every Python process of a ring, as their modules are imported.

Python runs this file at its start if the folder is on PYTHONPATH. `VARIABLE` holds the
values as JSON: {"module": {"NAME": value}}. Each is assigned right after the statement that binds
its name, so importers, default arguments and derived constants all get it.
"""

import ast
import json
import os
import sys
from importlib.machinery import PathFinder, SourceFileLoader

VARIABLE = "PYTHON_COMPARISON_THRESHOLDS"  # Lua's process inherits only Python's variables.


def bindings(module: ast.Module) -> dict[str, int]:
    """Return the position of the top-level statement that assigns or imports each name."""
    found = {}
    for position, statement in enumerate(module.body):
        match statement:
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(ast.Name(id=name)):
                found[name] = position
            case ast.ImportFrom(names=aliases):
                found |= {alias.asname or alias.name: position for alias in aliases}
    return found


class _Loader(SourceFileLoader):
    def __init__(self, name, path, values):
        super().__init__(name, path)
        self._values = values

    def get_code(self, fullname):
        module = ast.parse(self.get_data(self.path), self.path)
        positions = bindings(module)
        for name in sorted(self._values, key=positions.__getitem__, reverse=True):
            (assignment,) = ast.parse(f"{name} = {self._values[name]!r}").body
            ast.increment_lineno(assignment, module.body[positions[name]].lineno - 1)
            module.body.insert(positions[name] + 1, assignment)
        return compile(module, self.path, "exec", dont_inherit=True)


class _Finder:
    def __init__(self, modules):
        self._modules = modules

    def find_spec(self, name, path, target=None):
        if name not in self._modules:
            return None
        spec = PathFinder.find_spec(name, path, target)
        spec.loader = _Loader(name, spec.origin, self._modules[name])
        return spec


if __name__ == "sitecustomize":
    sys.meta_path.insert(0, _Finder(json.loads(os.environ[VARIABLE])))
    if "COVERAGE_PROCESS_START" in os.environ:
        import coverage

        coverage.process_startup()
