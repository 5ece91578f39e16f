"""Under test: tools.portability: what differs between systems is kept in `anel.system`."""

import pytest

from tools.portability import complaints
from tools.source import Source


def said(text, path="src/anel/runtime/new.py"):
    return [each.text for each in complaints(Source.parse(path, text))]


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("import fcntl", "anel.system.files"),
        ("from resource import getrlimit", "anel.system.open_files"),
        ("from os import pread", "read_at"),
        ("if sys.platform == 'linux': pass", "IS_LINUX"),
        ("open(f'/proc/{pid}/statm')", "anel.system.processes"),
        ("Popen(command, pass_fds=[3])", "anel.system.children"),
        ("os.open(path, os.O_RDWR | os.O_CLOEXEC)", "open_descriptor"),
    ],
)
def test_a_complaint_says_what_to_use_instead(text, advice):
    (complaint,) = said(text)
    assert advice in complaint
    assert not said(text, "src/anel/system/new.py")


def test_servers_may_use_posix_but_not_what_only_linux_has():
    path = "src/anel/runtime/process.py"
    assert not said("os.kill(pid, signal.SIGKILL)", path)
    assert said("os.sched_getaffinity(0)", path)


def test_portable_calls_and_mentions_in_prose_pass():
    assert not said('"""Reads /proc/self."""\nos.fsync(file)\nresource.startswith("/process/")')


@pytest.mark.parametrize("text", ["(a / b).exists()", "a.glob('*')", "filter(Path.is_dir, a)"])
def test_code_that_keeps_data_takes_no_error_for_absence(text):
    (complaint,) = said(text, "src/anel/storage/new.py")
    assert "anel.system.paths" in complaint
    assert not said(text, "src/anel/lab/new.py")
