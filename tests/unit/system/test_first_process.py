"""A node that is the first process of its container leaves no zombies."""

import subprocess
import sys

import pytest

from anel.system import IS_LINUX
from tests.process.kit.waiting import HANG_SECONDS

FIRST_PROCESS = """
import ctypes, os, signal, subprocess, time
from anel.system.first_process import continue_in_child

ctypes.CDLL(None).prctl(36, 1, 0, 0, 0)  # PR_SET_CHILD_SUBREAPER: it inherits orphans too.
continue_in_child()
orphan = int(subprocess.check_output("sleep 0.1 & echo $!", shell=True))
while os.path.exists(f"/proc/{orphan}"):
    time.sleep(0.01)
signal.signal(signal.SIGTERM, lambda *_: os._exit(7))
os.kill(os.getppid(), signal.SIGTERM)
time.sleep(600)
"""


@pytest.mark.only_if(IS_LINUX, reason="containers run on Linux")
def test_a_first_process_reaps_orphans_and_passes_on_signals_and_the_exit_code():
    done = subprocess.run([sys.executable, "-c", FIRST_PROCESS], timeout=HANG_SECONDS)
    assert done.returncode == 7
