"""The thresholds at which a second path begins, and the small values that a seed gives them.

A name is `module:CONSTANT`, below `anel`. A module that only imports the constant gets the small
value alone. Constants that show in replies stay out of the table. So do bounds beyond which a
request is refused, unless the door's comparison keeps within them: see `Run.threshold`.
"""

import ast
import random
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path

from tests.comparison.launcher.sitecustomize import bindings

THRESHOLDS: dict[str, tuple[int, ...]] = {
    # What all doors share.
    "limits:KEY_BATCH_REQUESTS_MAX": (1, 3),
    "limits:FANOUT_MAX": (1, 3),
    "limits:FANOUT_PER_SLICE": (2, 5),
    "limits:RANGE_RECORDS_MAX": (3, 8),
    "limits:RANGE_BYTES_MAX": (200, 2_000),
    "internode.lanes:BULK_BYTES": (200, 1_000),
    # Programs and transactions.
    "limits:PROGRAM_STEPS_MAX": (4, 30),
    "limits:PROGRAM_SLICE_STEPS": (4, 30),
    "limits:PROGRAM_SHARING_MS": (0, 1),
    "programs.rows:_RECORDS_FIRST": (1,),
    "programs.rows:_RECORDS_MAX": (4, 8),
    "programs.rows:_PAGE_BYTES": (100,),
    "programs.rows:_READ_AT_ONCE": (1, 2),
    "programs.transactions.coordinator:_WAVE": (1, 3),
    # Raft.
    "limits:GROUP_ENTRY_BYTES_MAX": (200, 2_000),
    "limits:GROUP_ENTRY_PROGRAMS_MAX": (1, 3),
    "limits:GROUP_RUNNING_MAX": (4, 16),
    "raft.evaluation:FEW_ROWS": (2,),
    "raft.log:PROGRAM_ROWS_MAX": (2, 8),
    "raft.messages:_ROWS_AT_ONCE": (2, 5),
    "raft.write_batch:WAITING_BYTES_MAX": (2_000,),
    # Storage.
    "storage.store:LARGE_VALUE_BYTES": (100,),
    # Redis.
    "limits:RESP_IN_FLIGHT_MAX": (2, 8),
    # CQL.
    # DynamoDB, S3, SQS and SNS.
    # Kafka.
}
_SHARES = (0.0, 0.2, 0.5, 0.8, 1.0)  # One small threshold can hide the path behind another.


def draw(seed: int) -> dict[str, int]:
    """Return the thresholds that a seed shrinks. A new row does not change what the others get."""
    share = random.Random(f"thresholds {seed}").choice(_SHARES)
    chances = {name: random.Random(f"{name} {seed}") for name in THRESHOLDS}
    return {
        name: chance.choice(THRESHOLDS[name])
        for name, chance in chances.items()
        if chance.random() < share
    }


def missing(names: Iterable[str], sources: Path) -> list[str]:
    """Return the names that do not exist in a tree of sources."""
    return [name for name in names if name.partition(":")[2] not in _bound(sources, name)]


def by_module(values: Mapping[str, int]) -> dict[str, dict[str, int]]:
    """Return values in the form that the launcher reads."""
    modules: dict[str, dict[str, int]] = {}
    for name, value in values.items():
        module, _, constant = name.partition(":")
        modules.setdefault(f"anel.{module}", {})[constant] = value
    return modules


def _bound(sources: Path, name: str) -> Iterable[str]:
    module = name.partition(":")[0]
    return _bindings_of(sources / "anel" / f"{module.replace('.', '/')}.py")


@cache
def _bindings_of(path: Path) -> Iterable[str]:
    return bindings(ast.parse(path.read_bytes())) if path.exists() else ()
