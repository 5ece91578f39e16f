"""Under test: `python -m bench` goes on after a part that fails."""

import signal
import sys

from bench import __main__ as command


def test_a_part_that_fails_is_named_and_does_not_stop_the_others(monkeypatch, capsys):
    def fail(*_):
        raise OSError("the peer did not start")

    parts = {
        "broken": command.Part(fail, str),
        "sound": command.Part(lambda *_: iter([{"figure": 7}]), str),
    }
    monkeypatch.setattr(command, "PARTS", parts)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    monkeypatch.setattr(sys, "argv", ["bench", "--dry"])
    assert command.main() == 1
    printed = capsys.readouterr()
    assert "the peer did not start" in printed.err
    assert "{'figure': 7}" in printed.out
    assert printed.out.endswith("not measured, because of the errors above: broken\n")
