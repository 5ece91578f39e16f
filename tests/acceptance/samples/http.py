"""Buckets and files, through the HTTP door."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha256
from types import MappingProxyType

from tests.acceptance.clients import Clients, HttpError
from tests.acceptance.sample import SECRET, Manual, Sample

_TEXT = {"Content-Type": "text/plain"}


class Buckets(Sample):
    """A key with conflicting values, one with a single value, and one that was deleted."""

    name = "buckets"
    is_in_0_2 = True
    exempt = MappingProxyType(
        {"failures": Manual("reference/http.md", "can be written while any node is up")}
    )
    _KEYS = tuple(f"/kv/promises/{SECRET}-{key}" for key in ("conflict", "single", "deleted"))

    def write(self, clients: Clients) -> None:
        conflict, single, deleted = self._KEYS
        for path, value in ((conflict, "one"), (conflict, "other"), (single, "first")):
            clients.http("PUT", path, f"{SECRET} {value}".encode(), _TEXT)
        etag = clients.http("PUT", deleted, b"gone").headers["ETag"]
        clients.http("DELETE", deleted, headers={"If-Match": etag})

    def change(self, clients: Clients, number: int) -> None:
        single = self._KEYS[1]
        seen = {"If-Match": clients.http("GET", single).headers["ETag"]}
        clients.http("PUT", single, f"{SECRET} {number}".encode(), _TEXT | seen)

    def read(self, clients: Clients) -> object:
        conflict, single, deleted = (
            clients.http("GET", path, missing_ok=True) for path in self._KEYS
        )
        values = sorted(each["value"] for each in json.loads(conflict.body)["values"])
        return (
            values,
            single.status,
            single.body,
            single.headers["Content-Type"],
            deleted.status,
        )


class Files(Sample):
    """A file, an empty one, and one that was deleted."""

    name = "files"
    is_in_0_2 = True
    content = SECRET.encode() * 10

    def _path(self, name: str = "") -> str:
        return f"/files/{self.name}/{name and f'{SECRET}-{name}'}"

    def write(self, clients: Clients) -> None:
        clients.http("PUT", self._path("file"), self.content, _TEXT)
        clients.http("PUT", self._path("empty"), b"")
        clients.http("PUT", self._path("deleted"), b"gone")
        clients.http("DELETE", self._path("deleted"))

    def change(self, clients: Clients, number: int) -> None:
        clients.http("PUT", self._path("changed"), f"{SECRET} {number}".encode())

    def read(self, clients: Clients) -> object:
        listed = json.loads(clients.http("GET", self._path()).body)["files"]
        return [
            (file, sha256(clients.http("GET", f"/files/{file['path']}").body).hexdigest())
            for file in sorted(listed, key=lambda file: file["path"])
        ]


class LargeFiles(Files):
    """A file of several parts."""

    name = "large-files"
    is_in_0_2 = False  # It had them, but what `tests/formats` keeps is to stay small.
    content = b"".join(b"%9d" % number for number in range(150_000))


SAMPLES = [Buckets(), Files(), LargeFiles()]

_PAGES = (
    *("/", "/status", "/ring", "/keyspaces", "/metrics"),
    *("/files/", "/files/files/", "/kv/promises/", "/scrape"),
)


def is_refusal(error: Exception) -> bool:
    return isinstance(error, HttpError) and error.status == 403


@contextmanager
def eavesdrop(clients: Clients) -> Iterator[list[bytes]]:
    heard: list[bytes] = []
    yield heard
    for path in _PAGES:
        try:
            heard.append(clients.http("GET", path).body)
        except HttpError as refusal:
            heard.append(repr(refusal).encode())
