"""The rule for the doors' code that runs at a partition's leader: it says so, and needs no session.

Such code may run twice, on another node and beside another release, so a reader must be able to
tell it from the rest of its door. It is every evaluator of `anel.registry`, every module whose
docstring has one of the sentences below, and whatever those import from `anel.doors`.
`tools.leader_contract` applies the rule in the layer check.
"""

from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping

PACKAGE = "This package runs at the leader."
SENTENCES = (
    "This module runs at the leader.",
    "Part of this module runs at the leader.",
    "Code that runs at the leader uses this module.",
)


def says_so(module: str, docstrings: Mapping[str, str]) -> bool:
    """Return whether a module, or a package that contains it, says that it runs at the leader."""
    parts = module.split(".")
    packages = (".".join(parts[:end]) for end in range(1, len(parts) + 1))
    return any(sentence in docstrings[module] for sentence in SENTENCES) or any(
        PACKAGE in docstrings.get(package, "") for package in packages
    )


def chains(
    starts: Iterable[str], imports: Mapping[str, Collection[str]], avoided: Collection[str] = ()
) -> dict[str, str]:
    """Return the modules that `starts` reach, each with a shortest chain of imports to it."""
    found = {start: start for start in starts}
    waiting = deque(found)
    while waiting:
        module = waiting.popleft()
        for other in sorted(imports[module]):
            if other not in found and other not in avoided:
                found[other] = f"{found[module]} -> {other}"
                waiting.append(other)
    return found


def violations(
    evaluators: Iterable[str],
    imports: Mapping[str, Collection[str]],
    docstrings: Mapping[str, str],
    *,
    sessions: Collection[str],
    door_side: Collection[str],
) -> Iterator[str]:
    """Yield a sentence for each violation; the mappings have all modules of the doors.

    Args:
        sessions: The modules that the leader's code may not import, even through others.
        door_side: Modules that it imports only for its other part, and that need not say so.
    """
    starts = sorted({*evaluators, *(each for each in imports if says_so(each, docstrings))})
    reached = chains(starts, imports)
    if broken := [reached[session] for session in sessions if session in reached]:
        yield from (
            f"Code that runs at the leader imports a session: {each}" for each in broken
        )
        return  # What else that chain imports is not the leader's code.
    for module, chain in chains(starts, imports, door_side).items():
        if not says_so(module, docstrings):
            yield f"{chain}: its docstring needs one of these sentences: {' | '.join(SENTENCES)}"
