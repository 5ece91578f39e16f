"""What `anel status` makes of the reports of a simulated ring."""

import msgspec
import pytest

from anel.cli.admin import status
from anel.supervisors.data_folder import DataFolder
from tests.kit.contact import FixedContact


@pytest.fixture
def gathered(monkeypatch, tmp_path):
    """Return a function that gives the report of `anel status`."""

    def report(ring):
        reports = [msgspec.to_builtins(ring.status(each.index)) for each in ring.ring.living()]
        for report in reports:
            for node in report["nodes"]:
                node["doors"] = {"http": node["id"]}
        monkeypatch.setattr(status, "ask_all", lambda *_: {it["node"]: it for it in reports})
        return status.gather(FixedContact({"/status": reports[0]}), DataFolder(str(tmp_path)))

    return report


@pytest.fixture
def shown(gathered):
    """Return a function that gives the text of `anel status --details`."""
    return lambda ring: " ".join(status.status_text(gathered(ring), with_details=True).split())
