"""The languages of conditional requests, known to every node before it serves.

A program is evaluated at its partition's proposer, which may have no door of its language: so
all nodes, also simulated ones, know all languages, whatever doors they open.
"""

from collections.abc import Callable
from functools import partial

from anel.doors.cql.conditional import evaluator as cql
from anel.doors.http.files import naming
from anel.doors.resp.programs import evaluator as resp
from anel.doors.resp.programs.scripts import RunScript
from anel.programs import restore as absent_rows
from anel.programs.program import Evaluator, Language

EVALUATORS: dict[Language, Evaluator] = {
    Language.RESP: resp.evaluate,
    Language.CQL: cql.evaluate,
    Language.RESTORE: absent_rows.evaluate,
    Language.FILES: naming.evaluate,
}


def teach(
    register: Callable[[Language, Evaluator], None], run_script: RunScript | None = None
) -> None:
    """Make a node know all languages; call between making and starting it.

    Args:
        register: Its `ProgramRunnerPort.register_evaluator`.
        run_script: Runs Lua scripts for it; imagined nodes have none.
    """
    for language, evaluator in EVALUATORS.items():
        register(language, evaluator)
    if run_script is not None:
        register(Language.RESP, partial(resp.evaluate, run_script=run_script))
