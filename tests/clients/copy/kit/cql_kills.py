"""Runs `anel copy` of a keyspace in a process of its own, which can be killed and measured."""

import subprocess
import sys

from tests.process.kit.up_process import REAL, environment

# A busy machine may delay a write, and so its expiries.
_LONG_TOLERANCE = "import anel.cli.copy.cql_compare as c; c.EXPIRY_TOLERANCE_S = 200;"
# The run kills itself as it sends its tenth batch for a table, with the others still in flight.
_KILLING = """
import itertools, os, signal
from anel.cli.copy.cql_writer import Writer
flush, batches = Writer._flush, itertools.count(1)
def flush_and_die(writer):
    flush(writer)
    if str(writer._target) == "table {table}" and next(batches) == 10:
        os.kill(os.getpid(), signal.SIGKILL)
Writer._flush = flush_and_die
"""


def start(source, target, prelude=""):
    command = [sys.executable, "-c", prelude + _LONG_TOLERANCE + REAL, "copy", source, target]
    return subprocess.Popen(command, env=environment())


def copy_with_kills(source, target):
    """Kill a run amid each table of `fill_unrepeatable`, and let a last run finish."""
    for table in ("many_counters", "many_lists"):
        assert start(source, target, _KILLING.format(table=table)).wait() == -9
    assert start(source, target).wait() == 0
