"""An HTTP client for a ring's files, which fails over to the next node."""

import hashlib
import json
import os
from collections.abc import Iterator
from http.client import HTTPException, HTTPResponse
from pathlib import Path
from typing import BinaryIO, NamedTuple
from urllib.parse import quote, urlencode

from anel.cli.contact import LOGIN_NEEDED, Contact, connection_to, headers_for, refusal_of, why
from anel.cli.credentials import CREDENTIALS
from anel.cli.failures import CommandFailed, NoAnswer
from anel.limits import MIB

_TIMEOUT_S = 60.0  # For one response or block; disks may be busy.
_PART = ".part"  # The suffix of an incomplete download.
_RETRIED = (429, 500, 503, 504)


class Stored(NamedTuple):
    """The metadata of one file that is stored in the ring."""

    path: str
    size: int
    etag: str
    modified: int


class RingFiles:
    """A client that lists, uploads and downloads a ring's files over HTTP."""

    def __init__(self, contact: Contact) -> None:
        self._addresses = contact.own_addresses()
        if len(self._addresses) == 1:  # Find the other nodes, for failover.
            nodes = contact.get("/status")["nodes"]
            self._addresses += [
                node["doors"]["http"]
                for node in nodes
                if "http" in node["doors"] and not node["is_self"]
            ]

    def list(self, folder: str) -> Iterator[Stored]:
        """Yield the files in a folder and its subfolders; all files if `folder` is empty."""
        after = ""
        while True:
            response = self.ask("GET", f"{_url(folder)}?{urlencode({'after': after})}")
            answer = json.loads(response.read())
            for file in answer["files"]:
                yield Stored(file["path"], file["size"], file["etag"], file["modified"])
            after = answer["next"]
            if not after:
                return

    def put(self, source: Path, path: str) -> str:
        """Store a file; return its SHA-256.

        Raises:
            AnelError: The file could not be stored, or its hash differed on arrival.
        """
        with source.open("rb") as content:
            reader = _Hashing(content)
            headers = {"Content-Length": str(os.fstat(content.fileno()).st_size)}
            response = self.ask("PUT", _url(path), reader, headers)
            response.read()
        etag = (response.headers["ETag"] or "").strip('"')
        if etag != reader.hexdigest():
            raise CommandFailed(f"{source} changed while it was sent: store it again")
        return etag

    def get(self, path: str, target: Path) -> None:
        """Download a file, resuming from TARGET.part if an earlier download was interrupted.

        Raises:
            AnelError: The download failed, or its SHA-256 does not match the ETag.
        """
        part = target.with_name(target.name + _PART)
        part.parent.mkdir(parents=True, exist_ok=True)
        etag = self.ask("HEAD", _url(path)).headers["ETag"]
        digest = hashlib.sha256()
        with part.open("ab+") as kept:
            kept.seek(0)
            while block := kept.read(MIB):
                digest.update(block)
            breaks = 0
            while breaks <= 2 * len(self._addresses):
                start = kept.tell()
                if self._fetch(path, etag, kept, digest):
                    break
                breaks = 0 if kept.tell() > start else breaks + 1
            else:
                raise NoAnswer(
                    f"the download of {path} was interrupted at byte {kept.tell()}; try again to resume it"
                )
        if f'"{digest.hexdigest()}"' != etag:
            part.unlink()
            raise CommandFailed(f"{part} belonged to another version of the file: try again")
        part.replace(target)

    def _fetch(self, path: str, etag: str, kept: BinaryIO, digest: hashlib._Hash) -> bool:
        """Download the rest of a file; return whether it is now complete."""
        headers = {"If-Match": etag, "Range": f"bytes={kept.tell()}-"}
        response = self._open("GET", _url(path), None, headers)
        if response.status == 416:  # Nothing is missing.
            response.close()
            return True
        self._check(response)
        with response:
            try:
                while block := response.read(MIB):
                    kept.write(block)
                    digest.update(block)
            except OSError, HTTPException:
                self._turn()
                return False
        return response.length == 0  # `read` raises no error for a truncated body.

    def read(self, path: str, start: int, size: int) -> bytes:
        """Read some bytes of a file."""
        headers = {"Range": f"bytes={start}-{start + size - 1}"}
        for _ in self._addresses:
            with self.ask("GET", _url(path), None, headers) as response:
                try:
                    return response.read()
                except OSError, HTTPException:  # The node has just failed.
                    self._turn()
        raise NoAnswer(f"the download of {path} was interrupted on every node")

    def remove(self, path: str) -> None:
        self.ask("DELETE", _url(path)).read()

    def torrent(self, info_hash: bytes) -> tuple[str, bytes]:
        """Return the path and the .torrent of the file with this info hash."""
        response = self.ask("GET", f"/files/?info_hash={info_hash.hex()}")
        path: str = json.loads(response.read())["path"]
        return path, self.ask("GET", f"{_url(path)}.torrent").read()

    def register_seed(self, port: int) -> int:
        """Announce a seed to the trackers; return the seconds until the next announcement."""
        body = json.dumps({"port": port}).encode()
        answer = self.ask("POST", "/seeds", body, {"Content-Type": "application/json"})
        interval: int = json.loads(answer.read())["interval"]
        return interval

    # ------------------------------------------------------------------ requests

    def ask(
        self,
        method: str,
        url: str,
        body: bytes | _Hashing | None = None,
        headers: dict[str, str] | None = None,
    ) -> HTTPResponse:
        response = self._open(method, url, body, headers or {})
        self._check(response)
        return response

    def _open(
        self, method: str, url: str, body: bytes | _Hashing | None, headers: dict[str, str]
    ) -> HTTPResponse:
        """Send a request to one node after the other, until one answers."""
        reasons = []
        for _ in range(len(self._addresses)):
            address = self._addresses[0]  # Another thread may rotate the list meanwhile.
            if isinstance(body, _Hashing):
                body.rewind()
            connection = connection_to(address, _TIMEOUT_S)
            try:
                login = headers_for(address)
                del login["Content-Type"]
                fields = {"Connection": "close", **headers, **login}
                connection.request(method, url, body, fields)
                response = connection.getresponse()
            except (OSError, HTTPException) as error:
                connection.close()
                reasons.append(f"{address}: {why(error)}")
                self._turn()
                continue
            if response.status == LOGIN_NEEDED and CREDENTIALS.ask_owner(address):
                response.close()
                return self._open(method, url, body, headers)
            if response.status not in _RETRIED or len(self._addresses) == len(reasons) + 1:
                return response
            response.close()
            reasons.append(f"{address}: {response.status}")
            self._turn()
        raise NoAnswer(f"no node answers ({'; '.join(reasons)})")

    def _check(self, response: HTTPResponse) -> None:
        if response.status >= 400:
            text = response.read()
            try:
                answer = json.loads(text) if text else {}
            except ValueError:
                answer = {}
            raise refusal_of(answer, f"the ring answered {response.status} {response.reason}")

    def _turn(self) -> None:
        """Switch to the next node."""
        self._addresses.append(self._addresses.pop(0))


class _Hashing:
    """A file that is hashed as it is sent."""

    def __init__(self, content: BinaryIO) -> None:
        self._content = content
        self.rewind()

    def rewind(self) -> None:
        self._content.seek(0)
        self._digest = hashlib.sha256()

    def read(self, _: int = -1) -> bytes:
        data = self._content.read(MIB)
        self._digest.update(data)
        return data

    def hexdigest(self) -> str:
        return self._digest.hexdigest()


def _url(path: str) -> str:
    return "/files/" + quote(path)
