"""The filter on system calls: what a process under it can do, and its program for each machine."""

import socket
import subprocess
import sys

import pytest

from anel.system import IS_LINUX
from anel.system.confinement import ALLOWED, ARCHITECTURES, INSTRUCTION, Numbers, filter_for

# Everything that it tries is the test's own: a file, a listener, and a child that it may signal.
TRIES = """
import os, socket, subprocess, sys
from anel.system.confinement import filter_system_calls

path, port, confines = sys.argv[1:]
other = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
unconnected, address = socket.socket(), ("127.0.0.1", int(port))
tries = {
    "read": lambda: os.open(path, os.O_RDONLY),
    "create": lambda: os.open(path + ".new", os.O_CREAT),
    "delete": lambda: os.unlink(path),
    "socket": socket.socket,
    "connect": lambda: unconnected.connect(address),
    "signal": lambda: os.kill(other.pid, 15),
    "fork": lambda: os.fork() or os._exit(0),
    "exec": lambda: os.execv("/bin/echo", ["echo", "exec"]),
    "compute": lambda: len(bytes(1 << 24) + os.urandom(8)),
}
if confines:
    filter_system_calls()
for name, attempt in tries.items():
    try:
        attempt()
        print(name, flush=True)
    except PermissionError:
        pass
os._exit(0)
"""


@pytest.mark.only_if(IS_LINUX, reason="only Linux has the filter")
@pytest.mark.parametrize(
    ("confines", "possible"),
    [("", "read create delete socket connect signal fork exec"), ("yes", "compute")],
)
def test_a_confined_process_reaches_no_file_connection_program_or_process(
    tmp_path, confines, possible
):
    (tmp_path / "file").touch()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        words = tmp_path / "file", str(listener.getsockname()[1]), confines
        output = subprocess.check_output([sys.executable, "-c", TRIES, *words], text=True)
    assert output.split() == possible.split()


def is_allowed(program, architecture, number):
    """Run a filter as the kernel does."""
    steps, at, value = list(INSTRUCTION.iter_unpack(program)), 0, 0
    while True:
        code, if_true, if_false, operand = steps[at]
        at += 1
        if code == 0x06:
            return operand == 0x7FFF0000
        if code == 0x20:
            value = {0: number, 4: architecture}[operand]
        else:
            at += if_true if value == operand else if_false


@pytest.mark.parametrize("machine", Numbers._fields)
def test_a_filter_allows_only_the_listed_calls_of_its_own_machine(machine):
    program, own = filter_for(machine), getattr(ARCHITECTURES, machine)
    listed = {getattr(numbers, machine) for numbers in ALLOWED.values()} - {None}
    assert {number for number in range(600) if is_allowed(program, own, number)} == listed
    i386, x32_bit = 0x40000003, 1 << 30
    assert not any(is_allowed(program, i386, number) for number in listed)
    assert not any(is_allowed(program, own, number | x32_bit) for number in listed)
