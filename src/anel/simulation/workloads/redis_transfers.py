"""Redis clients that move money between few accounts, so that their transactions collide.

A transfer is a MULTI of INCRBYs that sum to zero, and it increments a receipt of its own. A deposit
is a single INCRBY of `DEPOSIT`, which all transfers together cannot reach. So every MGET must sum
to whole deposits, and the receipts tell in the end what every account must hold.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from math import inf
from random import Random

from anel.simulation.checkers.bank import Result
from anel.simulation.ring import SimulatedRing
from anel.simulation.workloads.redis_logs import Connection, RedisClients

DEPOSIT = 1_000_000


@dataclass(slots=True)
class Payment:
    """One transfer or deposit, or a read of all accounts if `amounts` is empty."""

    number: int
    amounts: dict[str, int]
    through: int
    began_ns: int
    result: Result = Result.UNKNOWN
    ended_ns: float = inf

    @property
    def is_transfer(self) -> bool:
        return len(self.amounts) > 1

    @property
    def receipt(self) -> str:
        """The key that counts how often the payment was applied.

        It has the hash tag of one of the payment's accounts, so it needs no further lock.
        """
        return f"{{{next(iter(self.amounts))}}}{self.number}"

    def __str__(self) -> str:
        return f"request {self.number}, {self.amounts or 'MGET'}: {self.result}"


class TransferClients(RedisClients):
    """The clients of one ring, and their history."""

    def __init__(self, ring: SimulatedRing, count: int) -> None:
        super().__init__(ring)
        self._accounts = [f"account{number}" for number in range(count)]
        self.requests: list[Payment] = []

    async def visit(self, random: Random) -> None:
        """Send a transfer, or a few deposits and reads that are likely to collide with one."""
        connection = await self.connect(random)
        if random.random() < 0.6:
            await self._transfer(connection, random)
            return
        for _ in range(random.randint(1, 3)):
            await self.sleep(random.random() * 15)
            kind = self._deposit if random.random() < 0.8 else self._read
            if (await kind(connection, random)).result is Result.UNKNOWN:
                return

    def _begin(self, connection: Connection, amounts: dict[str, int]) -> Payment:
        request = Payment(len(self.requests), amounts, connection.through, self._world.now_ns)
        self.requests.append(request)
        return request

    async def _transfer(self, connection: Connection, random: Random) -> None:
        pairs = min(random.choice((1, 1, 2, 3)), len(self._accounts) // 2)
        sums = [random.randint(1, 99) for _ in range(pairs)]
        accounts = random.sample(self._accounts, 2 * pairs)
        amounts = dict(zip(accounts, [*sums, *(-each for each in sums)], strict=True))
        request = self._begin(connection, amounts)
        commands = [("INCR", request.receipt), *(("INCRBY", *each) for each in amounts.items())]
        self._end(request, await connection.send(("MULTI",), *commands, ("EXEC",)))

    async def _deposit(self, connection: Connection, random: Random) -> Payment:
        account = random.choice(self._accounts)
        request = self._begin(connection, {account: DEPOSIT})
        self._end(request, await connection.send(("INCRBY", account, DEPOSIT)))
        return request

    async def _read(self, connection: Connection, random: Random) -> Payment:
        del random
        request = self._begin(connection, {})
        reply = await connection.send(("MGET", *self._accounts))
        if self._end(request, reply) and sum(_numbers(reply)) % DEPOSIT:
            self._ring.complaints.append(
                f"request {request.number} saw half a transfer: {reply}"
            )
        return request

    def count_collisions(self) -> int:
        """Count the finished transfers that ran while another request wrote one of their keys."""
        done = [each for each in self.requests if each.result is Result.DONE]
        return sum(
            any(
                other is not one
                and other.began_ns < one.ended_ns
                and one.began_ns < other.ended_ns
                and any(account in other.amounts for account in one.amounts)
                for other in done
            )
            for one in done
            if one.is_transfer
        )

    async def audit(self) -> list[str]:
        """Read all accounts and receipts after the liveness phase, and return the violations."""
        transfers = [each for each in self.requests if each.is_transfer]
        connection = await self.connect(Random(0))
        reply = await connection.send(
            ("MGET", *self._accounts, *(t.receipt for t in transfers))
        )
        if not isinstance(reply, list):
            return [f"the last read got {reply}"]
        balances = dict(zip(self._accounts, _numbers(reply), strict=False))
        receipts = _numbers(reply[len(balances) :])
        return [*self._check(balances, list(zip(transfers, receipts, strict=True)))]

    def _check(
        self, balances: dict[str, int], receipts: list[tuple[Payment, int]]
    ) -> Iterator[str]:
        for transfer, times in receipts:
            if times not in _TIMES[transfer.result]:
                yield f"request {transfer.number} was {transfer.result}, and applied {times} times"
            for account, amount in transfer.amounts.items():
                balances[account] -= times * amount
        for account, balance in balances.items():
            ends = Counter(r.result for r in self.requests if r.amounts == {account: DEPOSIT})
            deposits, rest = divmod(balance, DEPOSIT)
            if rest or not 0 <= deposits - ends[Result.DONE] <= ends[Result.UNKNOWN]:
                yield (
                    f"{account} holds {balance} besides its transfers, after {ends[Result.DONE]} "
                    f"acknowledged deposits and {ends[Result.UNKNOWN]} of unknown outcome"
                )


_TIMES = {Result.DONE: (1,), Result.REFUSED: (0,), Result.UNKNOWN: (0, 1)}


def _numbers(replies: list[str | None]) -> list[int]:
    return [int(each or 0) for each in replies]
