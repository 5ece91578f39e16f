"""`examples/retries`: each program's bug is found, and its corrected version has none."""

from functools import partial

import pytest

from tests.process.kit.evidence import by_length
from tests.process.kit.exploring import EXPLORE, run_pytest, values
from tools.source import ROOT

BUGS = {
    "test_checkout": "UpdateItem:stock:1:lost",
    "test_price_import": "BatchWriteItem:prices:1:partial",
    "test_move": "GetItem:customers:1:stale",
    "test_refund": "ReceiveMessage:refunds:1:duplicated",
    "test_shipment": "Produce:shipments:1:lost",
    "test_revenue": "OffsetCommit:books:1:rebalanced",
    "test_points": "EXEC:points:ana:1:closed",
    "test_coupon": "INSERT:redeemed:1:closed",
    "test_invoice": "PutObject:shop:1:persistent",
    "test_return": "DeleteMessage:returns:1:crashed",
    "test_photos": "ListObjectsV2:shop:1:short",
}
run = partial(run_pytest, ROOT / "examples/retries")


def test_each_bug_is_found_and_the_manual_shows_the_real_report(tmp_path):
    cases = run(tmp_path, *EXPLORE)
    found = {name: values(case, "anel_replay") for name, case in cases.items()}
    assert found == {name: [fault] for name, fault in BUGS.items()}
    page = (ROOT / "docs/testing/find-retry-bugs.md").read_text("utf-8")
    assert cases["test_checkout"].find("failure").text in page


def test_the_corrected_programs_pass_under_every_fault(tmp_path):
    cases = run(tmp_path, *EXPLORE, "-o", "pythonpath=fixed")
    assert {name: values(case, "anel_bugs") for name, case in cases.items()} == {
        name: ["0"] for name in BUGS
    }


@pytest.mark.parametrize("name", list(BUGS)[: by_length(1, len(BUGS))])
def test_a_replay_fails_every_time(tmp_path, name):
    for _ in range(by_length(1, 10)):
        cases = run(tmp_path, f"-k{name}", f"--anel-replay={BUGS[name]}")
        assert cases[name].find("failure").text.startswith(f"{name} fails when its 1st")
