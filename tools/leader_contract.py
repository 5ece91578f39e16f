"""The rule of `tools.leader_code` as a type of contract for import-linter; see pyproject.toml."""

import ast

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, fields, output

from anel.registry import DOORS
from tools.leader_code import violations
from tools.source import sources
from tools.tidy import dotted_name


class LeaderContract(Contract):
    sessions = fields.ListField(subfield=fields.StringField())
    door_side = fields.ListField(subfield=fields.StringField())
    ignored_imports = fields.ListField(subfield=fields.StringField())

    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        docstrings = {
            dotted_name(source): " ".join((ast.get_docstring(source.tree) or "").split())
            for source in sources("src/anel/doors")
        }
        imports = {
            module: graph.find_modules_directly_imported_by(module) & docstrings.keys()
            for module in docstrings
        }
        # A stale name would weaken the contract unnoticed, so each raises an error here.
        for ignored in self.ignored_imports:
            importer, imported = ignored.split(" -> ")
            imports[importer].remove(imported)
        if unknown := {*self.sessions, *self.door_side} - imports.keys():
            raise ValueError(f"no such modules: {', '.join(sorted(unknown))}")
        evaluators = (
            place.partition(":")[0]
            for door in DOORS.values()
            for place in door.evaluators.values()
        )
        found = list(
            violations(
                evaluators,
                imports,
                docstrings,
                sessions=self.sessions,
                door_side=self.door_side,
            )
        )
        return ContractCheck(kept=not found, metadata={"violations": found})

    def render_broken_contract(self, check: ContractCheck) -> None:
        for violation in check.metadata["violations"]:
            output.print_error(violation)
