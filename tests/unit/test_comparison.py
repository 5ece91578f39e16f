"""The comparison draws every kind of ring, and its thresholds reach the code."""

import json
import os
import subprocess
import sys
from pathlib import Path

from tests.comparison import rings, thresholds
from tests.comparison.launcher import sitecustomize
from tests.comparison.play import SOURCES


def test_every_threshold_exists():
    assert thresholds.missing(thresholds.THRESHOLDS, SOURCES) == []


def test_a_misspelt_threshold_is_noticed():
    names = ["limits:FANOUT_MAX", "limits:FANOUT_MIN", "no_module:FANOUT_MAX"]
    assert thresholds.missing(names, SOURCES) == names[1:]


def test_some_seed_shrinks_each_threshold():
    shrunk = {name for seed in range(20) for name in rings.draw(seed).thresholds}
    assert shrunk == thresholds.THRESHOLDS.keys()


def test_a_shrunk_threshold_reaches_importers_and_derived_constants():
    values = thresholds.by_module({"limits:ROW_BYTES_MAX": 7})
    code = "from anel.limits import RESP_BULK_BYTES_MAX; print(RESP_BULK_BYTES_MAX)"
    variables = {
        "PYTHONPATH": f"{Path(sitecustomize.__file__).parent}{os.pathsep}{SOURCES}",
        sitecustomize.VARIABLE: json.dumps(values),
    }
    output = subprocess.check_output([sys.executable, "-c", code], env=os.environ | variables)
    assert output.split() == [b"7"]
