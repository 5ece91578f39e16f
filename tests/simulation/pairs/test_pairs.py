"""Two overlapping requests give the replies and the final state of some serial order."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.sim,
    pytest.mark.only_if(hasattr(os, "fork"), reason="each run is a fork of a prepared ring"),
]

HERE = Path(__file__).parent
SCENES = [
    f"{path.stem}.{name}"
    for path in sorted(HERE.glob("scenes/*.py"))
    for name in re.findall(r"^def ([a-z]\w*)\(stage\)", path.read_text("utf-8"), re.M)
]
# Only a delayed start reaches inside a sliced program, and the HTTP port has no gate.
OPTIONS = {"redis": "--cuts 3 --offsets 2", "cql": "--offsets 1", "http": "--offsets 4"}
USUAL_OPTIONS = "--cuts 3"
OTHER_RINGS = [  # The default ring has one group for each keyspace, and so takes few locks.
    "redis.scripts --groups per-primary --sample 15",
    "dynamodb.items --groups per-primary --only transact",
    "redis.lists --nodes 5 --sample 15",
    "redis.hashes --nodes 1 --sample 15",
    "cql.serial --nodes 5 --only transfer$",
    "cql.plain --nodes 1 --only transfer$ --true-limits",
]
SAMPLED = [
    "redis.counters",
    "cql.dead_rows",
    "dynamodb.items",
    "s3.objects",
    "sqs.queues",
    "kafka.transactions",
]
BUGS = {
    "long_programs_hold_nothing": "redis.sets --only '^ZREM.*/ ZREM' --offsets 30",
    "ranges_are_read_apart": "cql.serial --only 'static / transfer'",
    "short_reads_are_continued": "cql.dead_rows --only 'reversed / transfer'",
    "locks_are_passed": "dynamodb.items --only '(up|insert) / transact' --groups per-primary --cuts 9",
    "copies_trust_their_source": "s3.objects --only '^put / self copy$'",
    "messages_are_hidden_in_a_second_step": "sqs.messages --only 'receive / receive'",
    "documents_are_overwritten": "sqs.topics --only 'subscribe / name' --cuts 9",
    "topics_are_overwritten": "kafka.topics --only 'retention / size'",
    "files_are_matched_only_before_the_upload": "http.files --only 'match / put if match'",
}


def play(arguments):
    """Run a scene in a process of its own, since it shrinks thresholds as they are imported."""
    options = OPTIONS.get(arguments.partition(".")[0], USUAL_OPTIONS)
    command = f"-m tests.simulation.pairs {options} {arguments}"
    done = subprocess.run(
        [sys.executable, *shlex.split(command)],
        cwd=HERE.parents[2],
        env=os.environ | {"PYTHONHASHSEED": "0"},
        capture_output=True,
        text=True,
    )
    print(f"python {command}\n{done.stdout}{done.stderr}")
    return done


@pytest.mark.parametrize("scene", SCENES + OTHER_RINGS)
def test_all_pairs_are_serial(scene):
    assert play(scene).returncode == 0


@pytest.mark.parametrize("scene", SAMPLED)
def test_some_pairs_are_serial(scene):
    assert play(f"{scene} --sample 12").returncode == 0


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_caught(bug):
    done = play(f"{BUGS[bug]} --plant {bug}")
    assert done.returncode == 1
    assert "NOT SERIAL" in done.stdout
    assert "Traceback" not in done.stdout + done.stderr
