"""`anel status --watch` outlasts a ring that is away, and prints only what has changed."""

import copy

from anel.cli.admin import status, watch
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.failures import NothingRuns
from tests.kit.contact import FixedContact
from tests.unit.cli.admin.test_status import node, report


def test_it_shows_each_change_with_request_rates_until_ctrl_c(monkeypatch, tmp_path, capsys):
    seen = report(node("a", is_self=True))
    redis = {
        "label": "Redis",
        "rate": [1200],
        "error_rate": [0.5],
        "p50_ms": [0.2],
        "p99_ms": [3],
    }
    looks = iter([NothingRuns("no ring yet"), None, None, KeyboardInterrupt()])

    def find():
        if error := next(looks):
            raise error
        answers = {
            "/status": copy.deepcopy(seen),
            "/stats": {"nodes": ["a" * 32], "protocols": [redis]},
        }
        return FixedContact(answers), DataFolder(str(tmp_path))

    monkeypatch.setattr(status, "ask_all", lambda *_: {"a:1": seen})
    monkeypatch.setattr(watch, "_INTERVAL_S", 0)
    assert watch.watch(find, as_json=False) == 0
    text = capsys.readouterr().out
    assert (text.count("no ring yet"), text.count("1 of 1 nodes up")) == (1, 1)
    assert "Redis 1,200/s, p50 0.20 ms, p99 3.00 ms, errors 0.5/s" in text


def test_rates_that_lack_a_node_say_so():
    text = watch._requests_text({"nodes": ["a" * 32], "protocols": []}, [node("a"), node("b")])
    assert text == "none\nthose through node bbbbbbbb are not known"
