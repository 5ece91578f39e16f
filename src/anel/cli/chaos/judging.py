"""Whether a broken ring kept its promises, from what its clients did and read at the end.

    plain        `anel.simulation.checkers.history`: no acknowledged write is lost, no read is stale or
                 goes back, no value comes from nowhere
    conditional  `anel.simulation.checkers.linearizability`: one order, true to real time, explains all

The last reads come after the ring was mended, through a quorum, and belong to the histories: a
write that was acknowledged and is not there explains nothing.
"""

import asyncio
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from anel.cli.chaos.clients import PATIENCE_S, SELECT
from anel.cli.chaos.cql_link import CqlLink, CqlRefusal
from anel.client.asynchronous import AsyncClient
from anel.env import Address
from anel.errors import AnelError
from anel.simulation.checkers.conditional_judging import simplified
from anel.simulation.checkers.history import History, HistoryChecker
from anel.simulation.checkers.linearizability import check_key
from anel.simulation.checkers.sequential import Get, Operation, Outcome

LAST_READS_S = 60.0  # A ring that has been mended serves within seconds.
RETRY_S = 0.2


@dataclass(slots=True)
class Judgement:
    """What came of a run.

    Attributes:
        complaints: One sentence for each promise broken.
        undecided: Keys whose history the checker gave up on.
        unread: Keys that could not be read at the end: nothing is known of them.
    """

    complaints: list[str] = field(default_factory=list)
    undecided: int = 0
    unread: int = 0

    @property
    def is_good(self) -> bool:
        """Every promise was kept, as far as could be looked."""
        return not self.complaints and not self.unread

    def facts(self) -> dict[str, Any]:
        """Give it as JSON has it."""
        return {
            "good": self.is_good,
            "complaints": self.complaints,
            "undecided_keys": self.undecided,
            "unread_keys": self.unread,
        }


async def judge_plain(history: History, doors: Sequence[Address], keyspace: str) -> Judgement:
    """Read every key once more, and judge."""
    judgement = Judgement()
    held: dict[bytes, bytes | None] = {}
    until = time.monotonic() + LAST_READS_S
    select = SELECT.format(keyspace)
    keys = list(dict.fromkeys(write.key for write in history.writes))
    for number, key in enumerate(keys):
        door = number
        while key not in held and time.monotonic() < until:
            door += 1
            try:
                held[key] = await _read_plain(doors[door % len(doors)], select, key)
            except (CqlRefusal, OSError, EOFError):
                await asyncio.sleep(RETRY_S)
    judgement.unread = len(keys) - len(held)
    read = History(
        [write for write in history.writes if write.key in held],
        [each for each in history.reads if each.key in held],
    )
    checker = HistoryChecker(read)
    judgement.complaints = checker.reads() + checker.final(held, now_ms=0)
    return judgement


async def _read_plain(door: Address, select: str, key: bytes) -> bytes | None:
    async with asyncio.timeout(PATIENCE_S):
        link = await CqlLink.open(door)
        try:
            return await link.run(select, key)
        finally:
            link.close()


async def judge_conditional(
    operations: Mapping[bytes, Sequence[Operation]], doors: Sequence[Address]
) -> Judgement:
    """Read every key once more, and judge."""
    judgement = Judgement()
    until = time.monotonic() + LAST_READS_S
    contacts = [f"{host}:{port}" for host, port in doors]
    async with AsyncClient(*contacts, timeout_ms=int(PATIENCE_S * 1000)) as client:
        for key, history in operations.items():
            last = await _last_read(client, key, until)
            if last is None:
                judgement.unread += 1
                continue
            verdict = check_key(simplified([*history, last]))
            judgement.undecided += verdict.outcome is Outcome.GAVE_UP
            if verdict.outcome is Outcome.NOT_LINEARIZABLE:
                judgement.complaints += [f"key {key!r}: {said}" for said in verdict.complaints]
    return judgement


async def remove(keys: Iterable[bytes], doors: Sequence[Address]) -> None:
    """Remove the keys of conditional clients."""
    async with AsyncClient(*(f"{host}:{port}" for host, port in doors)) as client:
        for key in keys:
            await client.delete(key)


async def _last_read(client: AsyncClient, key: bytes, until: float) -> Operation | None:
    while time.monotonic() < until:
        began = time.monotonic_ns()
        try:
            value = await client.get(key)
        except AnelError:
            await asyncio.sleep(RETRY_S)
        else:
            return Operation(key, Get(), began, time.monotonic_ns(), value)
    return None
