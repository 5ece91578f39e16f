"""btcd, the judge: a Bitcoin node in Go, on loopback, mining when it is told to."""

import json
import os
import subprocess
from base64 import b64encode
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from tests.running import wait

from anel.testing.free_ports import FreePorts

VERSION = "v0.26.2"
TIMEOUT_S = 300


class RefusedError(Exception):
    """btcd answered with an error."""


def build(folder: Path) -> Path:
    """Build btcd into a folder."""
    subprocess.run(
        ["go", "install", f"github.com/btcsuite/btcd@{VERSION}"],
        env=os.environ | {"GOBIN": str(folder)},
        check=True,
        timeout=850,
    )
    return folder / "btcd"


class Btcd:
    """One running node.

    Args:
        program: btcd.
        folder: Keeps its chain.
        address: Gets the coins that it mines.
        connect: A node to connect to, and to no other.
    """

    def __init__(
        self, program: Path, folder: Path, ports: FreePorts, address: str, connect: str = ""
    ) -> None:
        self.p2p, self.rpc = ports.take(), ports.take()
        self._log = (folder / "btcd.log").open("wb")
        self._process = subprocess.Popen(
            [
                program, "--regtest", "--notls", "--nodnsseed", "--txindex", "--addrindex",
                "--rpcuser=u", "--rpcpass=p", "--trickleinterval=50ms", "--nobanning",
                f"--datadir={folder}", f"--logdir={folder}", f"--miningaddr={address}",
                f"--listen=127.0.0.1:{self.p2p}", f"--rpclisten=127.0.0.1:{self.rpc}",
                *([f"--connect={connect}"] if connect else []),
            ],
            stdout=self._log, stderr=subprocess.STDOUT,
        )  # fmt: skip
        self.pid = self._process.pid
        wait(self.answers)

    def answers(self) -> bool:
        """Return whether it takes orders."""
        assert self._process.poll() is None, "btcd has ended"
        try:
            self("getblockcount")
        except OSError:
            return False
        return True

    def __call__(self, method: str, *params: object) -> object:
        """Give an order, and return the answer."""
        body = json.dumps(
            {"jsonrpc": "1.0", "id": 1, "method": method, "params": params}
        ).encode()
        request = Request(f"http://127.0.0.1:{self.rpc}", body)
        request.add_header("Authorization", "Basic " + b64encode(b"u:p").decode())
        try:
            with urlopen(request, timeout=TIMEOUT_S) as answer:
                told = json.load(answer)
        except HTTPError as error:
            told = json.load(error)
        if told["error"]:
            raise RefusedError(told["error"]["message"])
        return told["result"]

    def stop(self) -> None:
        """End it."""
        self._process.terminate()
        self._process.wait(TIMEOUT_S)
        self._log.close()
