"""python -m tests.simulation.pairs PROTOCOL.SCENE: every overlap of two clients must equal a serial order."""

import argparse
import os
import sys
from importlib import import_module

from tests.comparison.launcher.sitecustomize import _Finder
from tests.comparison.thresholds import by_module

# With these thresholds a few rows take several reads, slices or parts.
SMALL = {
    "limits:RANGE_RECORDS_MAX": 4,
    "limits:CQL_RANGES_AHEAD": 2,
    "limits:CQL_FIRST_READ_ROWS_MAX": 2,
    "coordinator.one_partition.stored:_STEP_RECORDS_MIN": 1,
    "limits:PROGRAM_STEPS_MAX": 4,
    "limits:PROGRAM_SLICE_STEPS": 2,
    "limits:DYNAMODB_READ_ROWS_MAX": 2,
    "limits:OBJECT_INLINE_BYTES_MAX": 100,
    "limits:OBJECT_ROWS_SCANNED_MAX": 2,
    "limits:S3_BUFFERED_BYTES_MAX": 1_000,
    "limits:S3_PART_BYTES_MIN": 10,
    "limits:FILE_PARTS_UNDER_WAY": 1,
    "limits:FILE_CACHE_BYTES": 2_000,
    "limits:SQS_SLICE_MESSAGES": 3,
    "files.rows:PART_BYTES": 2_048,
    "programs.rows:_RECORDS_FIRST": 1,
    "programs.rows:_RECORDS_MAX": 4,
    "programs.rows:_READ_AT_ONCE": 2,
    "raft.evaluation:FEW_ROWS": 2,
    "doors.resp.programs.elements:_FEW": 1,
    "doors.resp.programs.elements:_AT_ONCE": 2,
    "doors.resp.programs.fetching:_WITH_HEAD": 2,
    "doors.resp.programs.fetching:_PAGE_BYTES": 100,
    "doors.resp.programs.key_view:_AT_ONCE": 2,
    "doors.resp.programs.trimming:FEW": 0,
    "doors.resp.programs.types.hashes:_PACKED_FIELDS_MAX": 2,
    "doors.resp.programs.types.sorted_set:_INDEXED_FROM": 4,
}
SMALL_FOR_REDIS = {"raft.log:PROGRAM_ROWS_MAX": 2}  # CQL refuses a program that is so long.


def parse():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("scene", help="a function in tests/simulation/pairs/scenes, such as cql.serial")
    add("--nodes", type=int, default=3)
    add("--groups", choices=("per-set", "per-primary"), default="per-set", help="their layout")
    add("--through", type=int, nargs=2, default=(1, 2), help="the two clients' nodes")
    add("--only", default="", help="a pattern for the titles 'first / second'")
    add("--sample", type=int, help="play only so many pairs")
    add("--cuts", type=int, help="the most places at which one request is held; by default all")
    add("--edges", action="store_true", help="hold first calls and last answers too")
    add("--both", type=int, default=1, help="the most ways in which both are held")
    add("--offsets", type=int, default=0, help="the number of delayed starts, without the gate")
    add("--true-limits", action="store_true", help="shrink no threshold")
    add("--plant", help="a function in tests/simulation/pairs/bugs.py")
    add("--alone", action="store_true", help="only show each request's steps and replies")
    return parser.parse_args()


if __name__ == "__main__":
    options = parse()
    if not options.true_limits:
        small = SMALL | (SMALL_FOR_REDIS if options.scene.startswith("redis") else {})
        sys.meta_path.insert(0, _Finder(by_module(small)))
    has_passed = import_module("tests.simulation.pairs.verdict").play(
        options
    )  # After the thresholds.
    sys.stdout.flush()
    os._exit(not has_passed)  # The ring need not be taken apart.
