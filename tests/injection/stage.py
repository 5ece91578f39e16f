"""The folders and processes on which a subject is played.

Nodes and commands are forks of this process, which has imported Anel, and so start in milliseconds.
"""

import faulthandler
import itertools
import mmap
import os
import shutil
import signal
import socket
import sys
import tempfile
import time
import traceback
from contextlib import contextmanager, suppress

from anel.cli.main import main
from anel.cli.ready import _waits_for
from anel.registry import DOORS
from anel.runtime.net.reached import TELLING_DOORS
from tests.injection.points import Fault, Mode, Plan, Point
from tests.injection.things import Things

HANG_SECONDS = 90  # A restore waits a minute for its ring.


def until(condition, what):
    """Wait for a condition, looking far more often than `wait_until` does."""
    deadline = time.monotonic() + HANG_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"hang: waited in vain for {what}"
        time.sleep(0.01)


class Process:
    """Runs a function in a fork, with its output in a file."""

    def __init__(self, stage, role, name, function):
        self.name, self._code = name, None
        self._output = stage.home / f"output-{len(stage.processes)}"
        self._output.write_text("")
        self.pid = os.fork()
        if not self.pid:
            code = os.EX_SOFTWARE
            try:
                self._enter(stage, role)
                function()
            except SystemExit as end:
                code = end.code or 0
            except BaseException:  # noqa: BLE001 - As the interpreter does; the rules look for it.
                traceback.print_exc()
            finally:
                os._exit(code)
        stage.processes.append(self)

    def _enter(self, stage, role):
        os.chdir(stage.work)
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(os.open(self._output, os.O_WRONLY | os.O_APPEND), 1)
        os.dup2(1, 2)
        tempfile.tempdir = str(stage.work / "tmp")
        # The shim takes numbers out of paths, but it could not tell random letters from words.
        tempfile._name_sequence = map(str, itertools.count(os.getpid() * 1000))
        trace = os.open(stage.trace, os.O_WRONLY | os.O_APPEND)
        faulthandler.register(signal.SIGURG, trace, all_threads=False)
        os.environ.update(INJECTION_ROLE=role, TMPDIR=tempfile.tempdir)

    @property
    def code(self):
        """The exit code, or None while it runs."""
        if self._code is None and (found := os.waitpid(self.pid, os.WNOHANG))[0]:
            self._code = os.waitstatus_to_exitcode(found[1])
        return self._code

    @property
    def said(self):
        return self._output.read_text(errors="replace")

    def stop(self, how=signal.SIGTERM):
        if self.code is None:
            os.kill(self.pid, how)
        until(lambda: self.code is not None, f"the end of {self.name}")

    def kill(self):
        self.stop(signal.SIGKILL)


class Stage:
    """Only the calls below `work` can fail. Each play lays that folder out anew, from images."""

    def __init__(self, home):
        self.home, self.work, self.trace = home, home / "work", home / "trace"
        self.images = home / "images"
        with open(home / "plan", "r+b") as file:
            self.plan = Plan.from_buffer(mmap.mmap(file.fileno(), 0))
        self.plan.root, self.plan.trace = f"{self.work}/".encode(), bytes(self.trace)
        self._reserved = {door: _reserve_port() for door in (*DOORS, "internode")}
        self.addresses = {door: each.getsockname() for door, each in self._reserved.items()}
        self.things = Things(self.addresses)
        self.processes, self.point, self.node = [], None, None

    @contextmanager
    def playing(self, point, role=""):
        """Strike a point; without one, record the calls of one role or of all."""
        plan, self.point, self.processes = self.plan, point, []
        key, plan.nth, plan.fault = point or Point(role, 0, Fault.KILL)
        plan.key, plan.seen, plan.lock = key.encode(), 0, 0
        self.trace.write_text("")
        try:
            yield
        finally:
            for each in self.processes:
                each.kill()
            until(_has_no_children, "the helpers of the commands to end")

    @contextmanager
    def faults(self):
        self.plan.mode = Mode.STRIKE if self.point else Mode.RECORD
        try:
            yield
        finally:
            self.plan.mode = Mode.OFF

    @property
    def strikes_node(self):
        return bool(self.point) and self.point.key.startswith("node")

    def lay_out(self, **images):
        with suppress(FileNotFoundError):
            shutil.rmtree(self.work)
        (self.work / "tmp").mkdir(parents=True)
        for folder, image in images.items():
            shutil.copytree(self.images / image, self.work / folder)

    def keep(self, folder, image):
        left_out = shutil.ignore_patterns("*.sock", "anel.log", "reserve")
        shutil.copytree(self.work / folder, self.images / image, ignore=left_out)

    def launch(self, folder="node", sources=None, **variables):
        """Start a standalone node; `sources` are those of another release."""
        variables |= {
            f"ANEL_LISTEN_{door.upper()}": f"{host}:{port}"
            for door, (host, port) in self.addresses.items()
        }
        # The second ports have fixed numbers, which another test may be using.
        variables |= {f"ANEL_LISTEN_{door.upper()}_PUBLISHED": "off" for door in TELLING_DOORS}
        self._data = self.work / folder
        self._aside = set(self._data.glob("store/damaged-*"))

        def serve():
            os.environ.update(
                variables, ANEL_DATA=str(self._data), ANEL_INSECURE_NO_LOGIN="true"
            )
            if sources:
                os.environ["PYTHONPATH"] = str(sources)
                os.execv(
                    sys.executable,
                    [sys.executable, "-c", "from anel.cli.main import main; main()", "node"],
                )
            _anel("node")

        self.node = Process(self, "node", "the node", serve)

    def serves(self):
        """Wait until the node is ready or has ended, and return whether it is ready."""

        def is_ready():
            aside = set(self._data.glob("store/damaged-*"))
            assert aside == self._aside, "data: a sound store was set aside"
            with suppress(OSError, ValueError):
                return not _waits_for(str(self._data))
            # Without that socket the node warns, and serves.
            return "operator.sock" in str(self.point) and self.things.is_ready()

        until(lambda: self.node.code is not None or is_ready(), "the node to be ready")
        return self.node.code is None

    def start(self, folder="node", **options):
        self.launch(folder, **options)
        assert self.serves(), f"stuck: the node does not start: {self.node.said[-300:]}"

    def restart(self):
        self.node.kill()
        self.start()

    def attempt(self, words, *, revives=False):
        """Run a command. With `revives`, a node that dies is started again, as by its supervisor."""
        command = Process(self, "command", words, lambda: _anel(words))
        (self.home / "command").write_text(str(command.pid))

        def has_ended():
            if revives and self.node.code is not None:
                self.start()
            return command.code is not None

        until(has_ended, words)
        return command

    def run(self, words):
        command = self.attempt(words)
        assert command.code == 0, f"stuck: {words}: {command.said[-400:]}"


def _anel(words):
    sys.argv = ["anel", *words.split()]
    main()


def _reserve_port():
    """Return a socket that keeps a port from others, while a node can still listen on it."""
    reserved = socket.socket()
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reserved.bind(("127.0.0.1", 0))
    return reserved


def _has_no_children():
    try:
        os.waitpid(-1, os.WNOHANG)
    except ChildProcessError:
        return True
    return False
