"""Under test: anel.system: each facility behaves alike on the system that runs these tests."""

import errno
import os
import selectors
import socket
import sys
import threading
import time
import uuid
from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest

from anel.system import IS_LINUX, alarms, files, loop, open_files, processes, resources, sockets
from anel.system.children import detached, output_pipe, read_pipe
from anel.system.in_child import inherited_socket
from anel.system.watched_groups import WatchedGroups


def test_bytes_are_written_and_read_at_an_offset_unchanged(tmp_path):
    descriptor = files.open_descriptor(tmp_path / "file", os.O_RDWR | os.O_CREAT)
    files.write_at(descriptor, b"\r\n\x1a\n", 2)
    assert files.read_at(descriptor, 9, 1) == b"\0\r\n\x1a\n"
    os.close(descriptor)
    files.sync_file(tmp_path / "file")
    files.sync_folder(tmp_path)
    assert (tmp_path / "file").read_bytes() == b"\0\0\r\n\x1a\n"


def test_a_lock_is_held_until_its_descriptor_is_closed(tmp_path):
    first, second = (files.open_descriptor(tmp_path / "lock", os.O_CREAT) for _ in range(2))
    files.lock(first)
    with pytest.raises(BlockingIOError):
        files.lock(second)
    os.close(first)
    files.lock(second)
    os.close(second)


def test_a_pipe_is_read_without_blocking():
    reading, writing = output_pipe()
    assert read_pipe(reading) is None
    os.write(writing, b"line\r\n")
    os.close(writing)
    assert [read_pipe(reading), read_pipe(reading)] == [b"line\r\n", b""]
    os.close(reading)


def test_an_inherited_socket_is_not_passed_on():
    ours, theirs = socket.socketpair()
    theirs.set_inheritable(True)
    with ours, inherited_socket(theirs.detach()) as link:
        link.send(b"x")
        assert ours.recv(1) == b"x"
        assert not link.get_inheritable()


def test_a_slow_detached_process_is_waited_for_after_ctrl_c(tmp_path):
    slow = "import sys, time; sys.stdin.read(); time.sleep(0.5); open(sys.argv[1], 'w').close()"
    command = [sys.executable, "-c", slow, str(tmp_path / "done")]
    with pytest.raises(KeyboardInterrupt), detached(command):
        raise KeyboardInterrupt
    assert (tmp_path / "done").exists()


def test_a_watched_group_is_killed():
    with closing(WatchedGroups()) as groups:
        group = groups.start([sys.executable, "-S", "-c", "import time; time.sleep(3600)"])
        assert group.poll() is None
        groups.kill(group)
        assert group.returncode is not None


def test_this_process_and_its_machine_are_measured():
    assert 0 < processes.resident_bytes(os.getpid()) < resources.memory_bytes()
    assert processes.spent().peak_bytes > 1 << 20
    assert resources.cores() >= 1


def test_a_port_with_a_listener_is_not_free():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert not sockets.is_free(*listener.getsockname())


def test_the_chunked_selector_finds_ready_sockets_in_every_chunk(monkeypatch):
    monkeypatch.setattr(loop, "_SOCKETS_AT_ONCE", 2)
    with ExitStack() as stack, loop.ChunkedSelector() as selector:
        pairs = [list(map(stack.enter_context, socket.socketpair())) for _ in range(5)]
        for number, (ours, _) in enumerate(pairs):
            selector.register(ours, selectors.EVENT_READ, number)
        assert selector.select(0) == []
        for number, (ours, theirs) in enumerate(pairs):
            theirs.send(b"x")
            while not (ready := selector.select()):
                pass
            assert [(key.data, mask) for key, mask in ready] == [(number, selectors.EVENT_READ)]
            ours.recv(1)


def test_the_loop_watches_more_sockets_than_select_takes_on_windows():
    open_files.raise_limit()
    with ExitStack() as stack, closing(loop.asyncio_loop()) as running:
        for _ in range(300):
            ours, theirs = map(stack.enter_context, socket.socketpair())
            running.add_reader(theirs, pytest.fail, "nothing was sent to it")
            running.add_reader(ours, running.stop)
        theirs.send(b"x")
        running.run_forever()
        assert sockets.is_readable(ours)


def test_a_thread_interrupts_the_sleep_of_the_main_thread():
    def give_up():
        raise TimeoutError

    def sleep(timer):
        timer.start()
        for _ in range(600):
            time.sleep(1)

    with alarms.interruptible(give_up) as interrupt:
        timer = threading.Timer(0.01, interrupt)
        with pytest.raises(TimeoutError):
            sleep(timer)
        timer.join()


if sockets.HAS_UNIX_SOCKETS:

    def test_a_socket_with_a_long_path_is_reached(tmp_path):
        path = tmp_path / ("long" * 30) / "the.sock"
        path.parent.mkdir()
        with sockets.unix_socket() as listener, sockets.unix_socket() as client:
            with sockets.short_path(path) as name:
                listener.bind(name)
            listener.listen()
            with sockets.short_path(path) as name:
                client.connect(name)
        assert path.is_socket()

    def test_a_name_is_claimed_by_one_at_a_time():
        name = f"test/{uuid.uuid4().hex}"
        release = sockets.claim(name)
        assert sockets.claim(name) is None
        release()
        sockets.claim(name)()

    def test_a_lock_file_goes_with_its_claim(tmp_path, monkeypatch):
        monkeypatch.setattr(sockets, "IS_LINUX", False)
        monkeypatch.setattr(sockets, "_SHORT_FOLDER", tmp_path)
        release = sockets.claim("ring")
        assert (sockets.claim("ring"), len(os.listdir(tmp_path))) == (None, 1)
        release()
        assert not os.listdir(tmp_path)


@pytest.mark.parametrize(
    ("total", "free", "expected"),
    [(9, 3, 3), (9, 0, 0), (0, 0, None), (9, -1, None), (9, 2**64 - 1, None)],
)
@pytest.mark.only_if(sys.platform != "win32", reason="Windows has no inodes")
def test_btrfs_and_cephfs_have_no_limit_on_inodes(monkeypatch, total, free, expected):
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_files=total, f_favail=free))
    assert files.free_inodes(".") == expected


def test_a_cgroup_says_whether_it_is_killed_as_a_whole(tmp_path):
    for folder in ("proc/self", "sys/fs/cgroup"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "proc/self/cgroup").write_text("0::/\n")
    assert not resources.is_killed_as_group(tmp_path)
    for flag in (0, 1):
        (tmp_path / "sys/fs/cgroup/memory.oom.group").write_text(f"{flag}\n")
        assert resources.is_killed_as_group(tmp_path) == bool(flag)


@pytest.mark.only_if(IS_LINUX, reason="containers, which mount a Mac's folders, run Linux")
def test_a_socket_that_takes_no_chmod_is_private_or_refused(tmp_path, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EINVAL, "Invalid argument")

    def bind(name):
        with sockets.unix_socket() as listener:
            sockets.bind_private(listener, tmp_path / name)
        return (tmp_path / name).stat().st_mode & 0o777

    real_chmod = os.chmod
    real_chmod(tmp_path, 0o755)
    monkeypatch.setattr(os, "chmod", refuse)
    assert bind("private") == 0o600
    monkeypatch.setattr(os, "fchmod", lambda descriptor, _: real_chmod(descriptor, 0o777))
    with pytest.raises(OSError, match="Invalid argument"):
        bind("open")
    real_chmod(tmp_path, 0o700)
    assert bind("in a private folder") != 0o600
