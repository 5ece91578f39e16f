"""The shapes of the quiet data. Its things have numbers, and random values that do not compress."""

import os
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from redis import Redis

from anel.limits import MIB
from bench.s3 import BUCKET, request
from bench.s3_load import S3_HEADERS
from bench.servers import Server

_MSET_KEYS = 500


class Keys:
    """Small keys in Redis's database 0, each of which is a partition."""

    LARGE = 400_000  # The default of 10 N.
    FEW = 500  # So many change while a node is away, and between two backups.
    VALUE_BYTES = 200
    DATABASE = 0

    def __init__(self, server: Server) -> None:
        self._client = Redis(*server.addresses[0], self.DATABASE, socket_timeout=120)

    def put(self, numbers: Sequence[int]) -> None:
        for at in range(0, len(numbers), _MSET_KEYS):
            some = numbers[at : at + _MSET_KEYS]
            self._client.mset({str(number): os.urandom(self.VALUE_BYTES) for number in some})

    def get(self, number: int) -> object:
        return self._client.get(str(number))

    def delete(self, number: int) -> None:
        self._client.delete(str(number))

    def place(self) -> tuple[str, object]:
        """Return the option of `anel restore` that says where its --key is."""
        return "--database", self.DATABASE


class Partition(Keys):
    """The same keys in database 1, which is a single partition."""

    DATABASE = 1


class Objects:
    """Large objects in one bucket."""

    LARGE = 1_024
    FEW = 4
    VALUE_BYTES = 2 * MIB

    def __init__(self, server: Server) -> None:
        self._address = server.aws[0]
        self._ask("PUT", "")

    def _ask(self, method: str, key: object, body: bytes | None = None) -> bytes:
        return request(self._address, method, f"/{BUCKET}/{key}", body, S3_HEADERS)

    def put(self, numbers: Sequence[int]) -> None:
        with ThreadPoolExecutor(4) as pool:
            list(
                pool.map(lambda it: self._ask("PUT", it, os.urandom(self.VALUE_BYTES)), numbers)
            )

    def get(self, number: int) -> object:
        return self._ask("GET", number)

    def delete(self, number: int) -> None:
        self._ask("DELETE", number)

    def place(self) -> tuple[str, object]:
        return "--bucket", BUCKET


Shape = Keys | Objects
SHAPES: dict[str, type[Shape]] = {"keys": Keys, "partition": Partition, "objects": Objects}
