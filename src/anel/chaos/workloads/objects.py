"""Objects of S3 under keys that clients share, and copies that outlive their sources.

Every read must give one whole version, and the history of each key must be linearizable. A copy
shares its parts with a version that is soon replaced, so it is damaged if the sweeper misses it.
"""

import re
import time
from collections.abc import Iterator
from functools import partial
from hashlib import md5
from itertools import count
from random import Random

from anel.chaos.links.aws import AwsLink
from anel.chaos.workloads.registers import Registers
from anel.chaos.workloads.workload import Site, Span, Turn, Workload, insist
from anel.simulation.checkers.sequential import (
    UNKNOWN,
    Action,
    CompareAndSet,
    Get,
    Operation,
    Put,
    in_backup,
)

CLIENTS = 3
TURNS_PER_KEY = 10  # Of each client.
LARGE_EVERY = 40  # One version in so many has several parts.
_SMALL_BYTES, _LARGE_BYTES = 20_000, 1_200_000
_KEY, _UPLOAD = re.compile(r"<Key>([^<]*)"), re.compile(r"<UploadId>([^<]*)")
_ETAG = re.compile(r"[0-9a-f]{32}(?:-1)?")


class Objects(Registers):
    """An S3 workload: three clients put, upload, copy, delete and read one key at a time."""

    name = "objects"
    door = "aws"
    turns_per_s = 8

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self._bucket = "/" + site.name.replace("_", "-")
        self._auditor = self._own(AwsLink(site.doors))
        self._versions: dict[str, bytes] = {}  # Each version's name, by its possible ETags.
        self._numbers = count()

    async def prepare(self) -> list[Turn]:
        await insist(partial(self._auditor.s3, "PUT", self._bucket, expected=(409,)))
        links = [self._own(AwsLink(self.site.doors, each)) for each in range(CLIENTS)]
        return [partial(self._turn, link, count()) for link in links]

    async def audit(self) -> None:
        self.judgement.unread = len(self._operations)
        links = [self._own(AwsLink([door])) for door in self.site.doors]  # No failover.
        for key in self._operations:
            # A replica serves its own copy of a swept part until the purge, so ask every node.
            for link in links if key.startswith("copy") else links[:1]:
                await insist(partial(self._ask, key, Get(), partial(self._get, link, key)))
            self._check(key)
        listed = set(await insist(self._list))
        for key, history in self._operations.items():
            is_settled = all(each.answer is not UNKNOWN for each in history)
            if is_settled and (key in listed) != (history[-1].answer is not None):
                self.complain(f"the listing and a read disagree on whether {key} exists")

    def as_restored(self, site: Site, backup: Span) -> Workload:
        restored = Objects(site)
        restored._versions = self._versions
        for key, history in self._operations.items():
            restored._operations[key] = in_backup(history, *backup)
        return restored

    async def clean_up(self) -> None:
        for key in await insist(self._list):
            await insist(partial(self._delete, self._auditor, key))
        await insist(partial(self._auditor.s3, "DELETE", self._bucket, expected=(404,)))

    async def _turn(self, link: AwsLink, turns: Iterator[int]) -> None:
        key, chance = f"key-{next(turns) // TURNS_PER_KEY}", self._random.random()
        if chance < 0.35:
            await self._ask(key, Get(), partial(self._get, link, key))
        elif chance < 0.55:
            await self._copy(link, key)
        elif chance < 0.6:
            await self._ask(key, Put(None), partial(self._delete, link, key))
        else:
            name, body = self._new_version()
            if chance < 0.7:
                action: Action = CompareAndSet(None, name)
                await self._ask(key, action, partial(self._create, link, key, body))
            else:
                write = self._put if chance < 0.9 else self._upload
                await self._ask(key, Put(name), partial(write, link, key, body))

    def _new_version(self) -> tuple[bytes, bytes]:
        number = next(self._numbers)
        random = Random(number)
        size = _LARGE_BYTES if number % LARGE_EVERY == 0 else random.randrange(16, _SMALL_BYTES)
        name, body = b"v%d" % number, random.randbytes(size)
        digest = md5(body, usedforsecurity=False)
        of_upload = md5(digest.digest(), usedforsecurity=False)
        self._versions |= {digest.hexdigest(): name, f"{of_upload.hexdigest()}-1": name}
        return name, body

    async def _get(self, link: AwsLink, key: str) -> bytes | None:
        status, body = await link.s3("GET", f"{self._bucket}/{key}", expected=(404,))
        if status == 404:
            return None
        name = self._versions.get(md5(body, usedforsecurity=False).hexdigest())
        if name is None:
            self.complain(f"key {key}: a read gave {len(body)} bytes that are no whole version")
        return name or b"damaged"

    async def _put(self, link: AwsLink, key: str, body: bytes) -> None:
        await link.s3("PUT", f"{self._bucket}/{key}", body)

    async def _create(self, link: AwsLink, key: str, body: bytes) -> bool:
        condition = {"If-None-Match": "*"}
        status, _ = await link.s3("PUT", f"{self._bucket}/{key}", body, condition, (412,))
        return status != 412

    async def _upload(self, link: AwsLink, key: str, body: bytes) -> None:
        _, begun = await link.s3("POST", f"{self._bucket}/{key}?uploads")
        upload = f"{self._bucket}/{key}?uploadId={_UPLOAD.findall(begun.decode())[0]}"
        await link.s3("PUT", f"{upload}&partNumber=1", body)
        etag = md5(body, usedforsecurity=False).hexdigest()
        part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
        document = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>"
        await link.s3("POST", upload, document.encode())

    async def _delete(self, link: AwsLink, key: str) -> None:
        await link.s3("DELETE", f"{self._bucket}/{key}")

    async def _copy(self, link: AwsLink, source: str) -> None:
        """Copy an object to a new key; record a read of the source and a write of the copy."""
        key, began = f"copy-{next(self._numbers)}", time.monotonic_ns()

        async def copy() -> bytes | None:
            headers = {"X-Amz-Copy-Source": f"{self._bucket}/{source}"}
            status, result = await link.s3("PUT", f"{self._bucket}/{key}", b"", headers, (404,))
            if status == 404:
                return None
            name = self._versions.get(_ETAG.findall(result.decode())[0], b"damaged")
            self._operations[key] = [
                Operation(key, Put(name), began, time.monotonic_ns(), None)
            ]
            self.acknowledged += 1
            return name

        await self._ask(source, Get(), copy)

    async def _list(self) -> list[str]:
        keys: list[str] = []
        while True:
            marker = keys[-1] if keys else ""
            _, page = await self._auditor.s3("GET", f"{self._bucket}?marker={marker}")
            keys += _KEY.findall(page.decode())
            if b"<IsTruncated>true" not in page:
                return keys
