"""Runs the doctor's checks and shows what they found."""

import time
from collections.abc import Iterator
from pathlib import Path

from anel.cli.doctor.finding import Finding
from anel.cli.doctor.machine import look_at_machine
from anel.cli.doctor.network import look_at_network
from anel.cli.doctor.scripts import look_at_scripts
from anel.cli.failures import EXIT_FAILED, EXIT_WELL
from anel.cli.machine.check import read_node_settings
from anel.cli.screen import emit, table_text
from anel.config import Tls
from anel.errors import ConfigurationError, UnknownFormat
from anel.printable import duration_text
from anel.runtime.net.certificate_expiry import DAY_S
from anel.runtime.net.certificates import read_credentials


def doctor(path: Path | None, variables: dict[str, str], *, as_json: bool) -> int:
    """Check a node's settings, machine and network; return exit code 1 for a problem."""
    findings = list(examine(path, variables))
    emit(
        [finding._asdict() for finding in findings],
        as_json=as_json,
        text=lambda: table_text(("", "part", "finding"), findings),
    )
    has_problem = any(finding.level == "problem" for finding in findings)
    return EXIT_FAILED if has_problem else EXIT_WELL


def examine(path: Path | None, variables: dict[str, str]) -> Iterator[Finding]:
    try:
        config, doubts = read_node_settings(path, variables)
        yield _settings(path or "the variables of a standalone node", config.tls)
    except (ConfigurationError, UnknownFormat) as error:
        yield Finding("problem", "config", error.text)
        return  # The other checks need valid settings.
    yield from (Finding("warning", "config", text) for text in doubts)
    yield from look_at_machine(config)
    yield look_at_scripts()
    yield from look_at_network(config, is_standalone=path is None)


def _settings(path: Path | str, tls: Tls) -> Finding:
    """Return the finding for the settings, including the certificate's expiry.

    Raises:
        ConfigurationError: The TLS files do not match each other.
    """
    if not tls.certificate:
        return Finding("ok", "config", str(path))
    credentials, now_s = read_credentials(tls), time.time()
    left_s = credentials.ends_at - now_s
    due = credentials.due(now_s)
    if not due:
        return Finding(
            "ok", "config", f"{path}; the certificate expires in {duration_text(left_s)}"
        )
    texts = "; ".join(each.text("this node", now_s) for each in due)
    return Finding(
        "warning" if left_s > DAY_S else "problem",
        "config",
        f"{path}: {texts}; {due[0].remedy}",
    )
