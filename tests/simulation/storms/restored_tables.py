"""The tables of a restore storm, as their clients use them: one of CQL, and one of DynamoDB."""

from abc import ABC, abstractmethod
from functools import partial
from random import Random

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import Outcome, Rows
from anel.errors import AnelError, RequestFailed
from anel.flow import Signal
from anel.simulation.workloads.cql_clients import NO_GRACE, CqlClients, decode_rows
from anel.simulation.world import MS
from tests.simulation.storms.restored_objects import Clients, RefusedError

type Key = tuple[int, int]  # A partition key and a clustering key.
type Contents = dict[Key, str]

_TIMEOUT_MS = 6_000  # Longer than a statement takes on a node that stays up.


class UserTable(ABC):
    """A table under test. Its methods raise `RefusedError`.

    Attributes:
        name: What --table takes.
        stored: Its keyspace and its name in the ring's schema.
    """

    name: str
    stored: tuple[str, str]

    def __init__(self, clients: Clients) -> None:
        self._clients = clients

    @abstractmethod
    async def create(self) -> None: ...

    @abstractmethod
    async def drop(self) -> None: ...

    @abstractmethod
    async def put(self, key: Key, value: str) -> None: ...

    @abstractmethod
    async def delete(self, keys: list[Key]) -> None:
        """Delete one row, or consecutive rows of one partition, which may be all of them."""

    @abstractmethod
    async def read(self) -> Contents: ...


class PlainTable(UserTable):
    name, stored = "shop.orders", ("shop", "orders")

    def __init__(self, clients: Clients) -> None:
        super().__init__(clients)
        self._cql = CqlClients(clients.ring, ConsistencyLevel.QUORUM)
        self._random = Random(clients.ring.world.seed)

    async def create(self) -> None:
        await self._run(
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', "
            "'replication_factor': 3}"
        )
        await self._run(
            f"CREATE TABLE shop.orders (p int, c int, v text, PRIMARY KEY (p, c)) {NO_GRACE}"
        )

    async def drop(self) -> None:
        await self._run("DROP TABLE shop.orders")

    async def put(self, key: Key, value: str) -> None:
        await self._run(
            f"INSERT INTO shop.orders (p, c, v) VALUES ({key[0]}, {key[1]}, '{value}')"
        )

    async def delete(self, keys: list[Key]) -> None:
        (partition, first), (_, last) = keys[0], keys[-1]
        rows = f" AND c = {first}" if first == last else f" AND c >= {first}" * bool(first)
        await self._run(f"DELETE FROM shop.orders WHERE p = {partition}{rows}")

    async def read(self) -> Contents:
        rows = await self._run("SELECT * FROM shop.orders")
        assert isinstance(rows, Rows)
        assert rows.paging_state is None
        return {
            (int.from_bytes(each["p"] or b""), int.from_bytes(each["c"] or b"")): (
                each["v"] or b""
            ).decode()
            for each in decode_rows(rows)
        }

    async def _run(self, text: str) -> Outcome:
        ring = self._clients.ring
        if not (living := ring.living()):
            raise RefusedError("all nodes are down")
        ended: Signal[Outcome] = Signal()
        timeout = ring.world.schedule(
            _TIMEOUT_MS * MS, partial(ended.fire, RequestFailed("no answer"))
        )
        self._cql.run(self._random.choice(living), text, ended.fire)
        outcome = await ended
        timeout.cancel()
        if isinstance(outcome, AnelError):
            raise RefusedError(str(outcome))
        return outcome


class ItemsTable(UserTable):
    name, stored = "stock", ("dynamodb", "stock")

    async def create(self) -> None:
        await self._clients.aws(
            "CreateTable",
            TableName=self.name,
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[
                {"AttributeName": "p", "KeyType": "HASH"},
                {"AttributeName": "c", "KeyType": "RANGE"},
            ],
            AttributeDefinitions=[
                {"AttributeName": each, "AttributeType": "N"} for each in "pc"
            ],
        )

    async def drop(self) -> None:
        await self._clients.aws("DeleteTable", TableName=self.name)

    async def put(self, key: Key, value: str) -> None:
        item = _attributes(key) | {"v": {"S": value}}
        await self._clients.aws("PutItem", TableName=self.name, Item=item)

    async def delete(self, keys: list[Key]) -> None:
        for key in keys:
            await self._clients.aws("DeleteItem", TableName=self.name, Key=_attributes(key))

    async def read(self) -> Contents:
        page = await self._clients.aws("Scan", TableName=self.name, ConsistentRead=True)
        assert "LastEvaluatedKey" not in page
        return {(int(it["p"]["N"]), int(it["c"]["N"])): it["v"]["S"] for it in page["Items"]}


def _attributes(key: Key) -> dict[str, dict[str, str]]:
    return {"p": {"N": str(key[0])}, "c": {"N": str(key[1])}}
