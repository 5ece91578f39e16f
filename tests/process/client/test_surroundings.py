"""The Python clients give each caller its own value, wherever Python programs run."""

import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
import redis

from anel.testing import cluster
from tests.clients.kit.installing import install
from tests.process.kit.waiting import HANG_SECONDS

HERE = Path(__file__).parent
CLIENTS = ("sync", "async", "bucket")
FORKS = pytest.mark.only_if(hasattr(os, "fork"))
CASES = [
    *((where, kind) for where in ("threads", "spawned_pool") for kind in CLIENTS),
    *(
        pytest.param(where, kind, marks=FORKS)
        for where, kinds in {
            "fork": (*CLIENTS, "registration"),
            "gevent": (*CLIENTS, "registration"),
            "eventlet": (*CLIENTS, "registration"),
            "fork_beside_threads": CLIENTS,
            "fork_beside_a_loop": ("async",),
            "many_tasks": ("async",),
        }.items()
        for kind in kinds
    ),
]


@pytest.fixture(scope="module")
def url():
    with cluster(1, store="memory", roles={"root": "secret"}) as ring:
        host, port = ring.nodes[0].address("resp")
        url = f"redis://root:secret@{host}:{port}"
        with redis.from_url(url) as root:
            root.execute_command("ACL", "SETUSER", "reader", "on", ">other", "~*", "+@read")
        yield url


@pytest.fixture(scope="module")
def with_libraries(tmp_path_factory):
    """The variables with which a program finds gevent, eventlet and gunicorn."""
    folder = tmp_path_factory.mktemp("libraries")
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", "."]
    install([*pip, "-r", str(HERE / "requirements.txt")], folder)
    return {**os.environ, "PYTHONPATH": str(folder)}


@pytest.mark.parametrize(("surrounding", "kind"), CASES)
def test_each_worker_reads_its_own_value(url, surrounding, kind, request):
    is_green = surrounding in {"gevent", "eventlet"}
    env = request.getfixturevalue("with_libraries") if is_green else None
    program = [sys.executable, str(HERE / "surroundings.py"), surrounding, kind, url]
    ran = subprocess.run(
        program, env=env, capture_output=True, text=True, timeout=3 * HANG_SECONDS
    )
    assert (ran.returncode, ran.stdout) == (0, "done\n"), ran.stderr


@FORKS
def test_the_workers_of_a_preloading_gunicorn_give_each_user_their_own_value(
    url, with_libraries, tmp_path
):
    workers = set()

    def visit(user):
        visits = 0
        while visits < 50 or len(workers) < 4:
            with closing(HTTPConnection(*listener.getsockname(), timeout=HANG_SECONDS)) as link:
                link.request("GET", f"/{user}")
                response = link.getresponse()
                assert response.read() == f"user {user}".encode()
                workers.add(response.getheader("Worker"))
            visits += 1

    with socket.create_server(("127.0.0.1", 0)) as listener:
        options = ["--preload", "--workers", "4", "--bind", f"fd://{listener.fileno()}"]
        server = subprocess.Popen(
            [sys.executable, "-m", "gunicorn", *options, "--pythonpath", str(HERE), "web_app"],
            env={**with_libraries, "RING_URL": url, "HOME": str(tmp_path)},
            cwd=tmp_path,
            pass_fds=[listener.fileno()],
        )
        try:
            with ThreadPoolExecutor(8) as pool:
                list(pool.map(visit, range(8)))
        finally:
            server.terminate()
            server.wait()
