"""What a pipeline in MULTI costs as one transaction."""

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bench.load import Workload
from bench.measuring import least, measure
from bench.servers import ring

CASES = {"20 independent SETs": ("SET", 20), "2 SETs, one key shared": ("SHARED", 2)}


def pipelines(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure 32 clients on a ring of three."""
    for what, (operation, length) in CASES.items():
        workload = Workload(
            [],
            operation,
            options.seconds,
            connections=32,
            protocol="pipelines",
            elements=length,
        )
        with ring(folder, 3, replication=3) as server:
            figures = least([measure(server, workload) for _ in range(options.rounds)])
        yield {"what": what, **figures}


def pipelines_line(result: dict[str, Any]) -> str:
    """Return one line: what one kind of pipeline costs."""
    return (
        f"RF 3, {result['what']:24}{result['ops_per_s']:7,.0f} a second, {result['cpu_us']:7,.0f} us "
        "CPU"
    )
