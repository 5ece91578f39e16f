"""Runs a folder's tests with `--anel-explore`, and reads the findings from JUnit's XML."""

import os
import subprocess
import sys
from xml.etree import ElementTree

from tests.kit.aws import ISOLATED
from tests.process.kit.evidence import by_length
from tests.process.kit.waiting import HANG_SECONDS

EXPLORE = ("--anel-explore", f"--anel-pairs={by_length(0, 10)}")


def run_pytest(project, scratch, *arguments):
    """Run a project's tests, and return each one's element of the JUnit report."""
    junit = scratch / "junit.xml"
    command = [sys.executable, "-m", "pytest", "-pno:cacheprovider", f"--junitxml={junit}"]
    subprocess.run(
        [*command, *arguments],
        cwd=project,
        # Options of the outer run would appear in the reports' commands.
        env=os.environ
        | ISOLATED
        | {"PYTEST_ADDOPTS": "", "PYTEST_DEBUG_TEMPROOT": str(scratch)},
        timeout=HANG_SECONDS,
        check=False,
    )
    return {case.get("name"): case for case in ElementTree.parse(junit).iter("testcase")}


def values(case, name):
    return [each.get("value") for each in case.iter("property") if each.get("name") == name]
