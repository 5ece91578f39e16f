"""Under test: access keys on a ring of two nodes, with curl and botocore as clients."""

import json
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from botocore.auth import S3SigV4Auth, S3SigV4QueryAuth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, started
from tests.process.kit.up_process import UpProcess, anel, is_running
from tests.process.kit.waiting import wait_until

KEYS = "keys"


@pytest.fixture(scope="module")
def up(tmp_path_factory: pytest.TempPathFactory) -> Iterator[UpProcess]:
    folder = tmp_path_factory.mktemp("signatures")
    add_encryption_key(folder)
    variables = {"ANEL_PASSWORDS": "required", "ANEL_ENCRYPTION_KEYS": str(folder / KEYS)}
    with started(folder / "ring", 2, variables=LONG_NODE_TIMEOUTS | variables) as running:
        (folder / "password").write_text("secret\n")
        for name, *more in (("root", "--superuser"), ("ana",)):
            order("add", name, *more, "--password-file", str(folder / "password"), up=running)
        yield running


@pytest.fixture(scope="module")
def root(up: UpProcess) -> Credentials:
    return access_key(up, "root")


def add_encryption_key(folder: Path) -> None:
    """Add a line, as the settings file says."""
    command = f"head -c 32 /dev/urandom | base64 >> {folder / KEYS}"
    subprocess.run(["sh", "-c", command], check=True)


def order(*words: str, up: UpProcess) -> str:
    done = anel("role", *words, "--data", str(up.data))
    assert done.returncode == 0, done.stderr
    return done.stdout


def access_key(up: UpProcess, name: str) -> Credentials:
    made = json.loads(order("add-key", name, "--json", up=up))
    key = Credentials(made["access_key_id"], made["secret_access_key"])
    # One of the nodes hears of the key a moment after the command has ended.
    wait_until(lambda: curl(up, "/files/", key)[0] != 401)
    wait_until(lambda: send(signed(up, key, "GET", "/files/"))[0] != 401)
    return key


def curl(up: UpProcess, path: str, key: Credentials, *more: str) -> tuple[int, str]:
    """Have curl sign a request; return its status and body."""
    url = f"http://127.0.0.1:{up.port(0, 'http')}{path}"
    signing = [
        "--aws-sigv4",
        "aws:amz:anywhere:s3",
        "--user",
        f"{key.access_key}:{key.secret_key}",
    ]
    command = ["curl", "-s", "-w", "\n%{http_code}", *signing, *more, url]
    answer = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    body, _, status = answer.rpartition("\n")
    return int(status), body


def send(request: AWSRequest) -> tuple[int, bytes]:
    """Send what botocore has signed."""
    sent = request.prepare()
    headers = {name: str(value) for name, value in sent.headers.items()}
    try:
        with urlopen(
            Request(sent.url, sent.body or None, headers, method=sent.method)
        ) as answer:
            return answer.status, answer.read()
    except HTTPError as error:
        return error.code, error.read()


def signed(
    up: UpProcess, key: Credentials, method: str, path: str, body: bytes = b"", **headers: str
) -> AWSRequest:
    """Have botocore sign a request to the other node."""
    url = f"http://127.0.0.1:{up.port(1, 'http')}{path}"
    made = AWSRequest(method, url, headers=headers, data=body)
    S3SigV4Auth(key, "s3", "anywhere").add_auth(made)
    return made


def test_curl_and_botocore_store_and_read_files(
    up: UpProcess, root: Credentials, tmp_path: Path
) -> None:
    (tmp_path / "photo").write_bytes(data := bytes(range(256)) * 8192)  # Two parts.
    unsigned = ("-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
    stored = curl(up, "/files/p%20q.bin", root, "-T", str(tmp_path / "photo"), *unsigned)
    assert stored == (201, "")
    assert send(signed(up, root, "GET", "/files/p%20q.bin")) == (200, data)
    assert send(signed(up, root, "PUT", "/files/b", b"good day"))[0] == 201
    assert curl(up, "/files/b", root) == (200, "good day")
    assert send(signed(up, root, "PUT", "/kv/greetings/b", b"hello"))[0] in {201, 204}
    assert "hello" in curl(up, "/kv/greetings/b", root)[1]


def test_a_body_that_was_changed_is_not_stored(up: UpProcess, root: Credentials) -> None:
    changed = signed(up, root, "PUT", "/files/c", b"pay 1")
    changed.data = b"pay 9"
    status, answer = send(changed)
    assert (status, b"nothing was stored" in answer) == (400, True)
    assert send(signed(up, root, "GET", "/files/c"))[0] == 404


def test_a_presigned_url_opens_one_file_for_a_while(up: UpProcess, root: Credentials) -> None:
    send(signed(up, root, "PUT", "/files/d", b"for you"))

    def presigned(seconds: int) -> str:
        shared = AWSRequest("GET", f"http://127.0.0.1:{up.port(0, 'http')}/files/d")
        S3SigV4QueryAuth(root, "s3", "anywhere", expires=seconds).add_auth(shared)
        return shared.url

    lasting, brief = presigned(600), presigned(2)
    for other in (lasting.replace("/files/d", "/files/b"), lasting[:-1]):
        assert send(AWSRequest("GET", other))[0] == 401
    wait_until(lambda: b"the URL expired" in send(AWSRequest("GET", brief))[1])
    assert send(AWSRequest("GET", lasting)) == (200, b"for you")


def test_who_is_refused(up: UpProcess, root: Credentials) -> None:
    wrong = "the access key or the signature is wrong"
    for key in (Credentials("ANNOBODY", "x"), Credentials(root.access_key, "x")):
        status, answer = curl(up, "/files/", key)
        assert (status, json.loads(answer)["message"]) == (401, wrong)
    ana = access_key(up, "ana")
    status, answer = curl(up, "/files/", ana)
    assert (status, "ana has no SELECT permission" in answer) == (403, True)
    assert ana.access_key in order("list", up=up)
    order("drop-key", "ana", ana.access_key, up=up)
    wait_until(lambda: curl(up, "/files/", ana)[0] == 401)
    unsigned = AWSRequest("PUT", f"http://127.0.0.1:{up.port(0, 'http')}/files/e", data=b"e")
    SigV4Auth(root, "execute-api", "anywhere").add_auth(unsigned)
    assert b"a file needs x-amz-content-sha256" in send(unsigned)[1]


def test_encryption_keys_are_replaced_one_node_after_the_other(
    up: UpProcess, root: Credentials
) -> None:
    folder = up.data.parent

    def restart(node: int) -> None:
        pid = up.signal(node, signal.SIGTERM)
        wait_until(lambda: not is_running(pid))
        back = anel("start", str(node), "--data", str(up.data))
        assert back.returncode == 0, back.stderr

    add_encryption_key(folder)
    restart(0)
    early = anel("role", "encrypt-keys", "--data", str(up.data / "node0"))
    assert early.returncode != 0
    assert "the newest encryption key is not on" in early.stderr
    late = access_key(up, "root")  # Encrypted with a key that both have.
    assert send(signed(up, late, "GET", "/files/"))[0] == 200
    restart(1)
    wait_until(
        lambda: anel("role", "encrypt-keys", "--data", str(up.data / "node0")).returncode == 0
    )
    (folder / KEYS).write_text((folder / KEYS).read_text().splitlines()[1])
    for node in (0, 1):
        restart(node)
    assert curl(up, "/files/", root)[0] == 200
    assert send(signed(up, late, "GET", "/files/"))[0] == 200
    for path in up.data.rglob("*"):
        if path.is_file():
            assert root.secret_key.encode() not in path.read_bytes(), path
