"""The routine work on one log: removes its old batches and unused parts, and moves batches."""

from collections.abc import Sequence
from weakref import WeakKeyDictionary

from msgspec.structs import replace

from anel.doors.kafka.logs import commands, moving
from anel.doors.kafka.logs.access import run_command
from anel.doors.kafka.logs.commands import Command, Gathered, Part, PartName, PartWork, Reply
from anel.doors.kafka.logs.parts import LogParts
from anel.doors.kit.backend import Backend
from anel.doors.kit.ring import Ring
from anel.errors import AnelError, NotReady
from anel.limits import KAFKA_MOVERS_MAX, KAFKA_MOVERS_WAITING_MAX, KAFKA_SLICE_BYTES

# For all of a log's replicas to get an entry, and to sync it under `periodic`.
_SYNCED_MS = 2_000
_TURN_MS = 5
# Each node's line of logs that move: the partitions of a topic all grow long at the same moment.
_MOVERS: WeakKeyDictionary[Backend, list[object]] = WeakKeyDictionary()


class Keeper:
    """Runs maintenance on one log: trims it, and moves its older batches into parts.

    Its methods raise the errors of the ring or the log; a later pass then starts over.
    """

    def __init__(self, ring: Ring, key: bytes) -> None:
        self._ring = ring
        self._key = key
        self.parts = LogParts(ring, cache_bytes=2 * KAFKA_SLICE_BYTES)

    async def ask(self, command: Command) -> Reply:
        return (await self.parts.answer(self._key, command, self._run)).checked()

    async def _run(self, command: Command) -> Reply:
        await self._ring.let_others_run()
        if not self._ring.backend.ready:
            raise NotReady("the node is stopping")
        return await run_command(self._ring, self._key, command)

    async def tidy(self) -> Reply:
        """Trim the log and move its batches; return the reply to the last `Trim`."""
        reply = await self.trim()
        await self.move(reply)
        return reply

    async def trim(self) -> Reply:
        deleted: list[PartName] = []
        while True:
            reply = await self.ask(commands.Trim(deleted))
            work = reply.part_work or PartWork()
            deleted = await self._delete(work)
            if not deleted and (work.unused or not reply.is_unfinished):
                return reply

    async def _delete(self, work: PartWork) -> list[PartName]:
        if work.unused and not self._ring.backend.waits_for_fsync:
            # Or a power loss could bring back the rows that name these parts.
            await self._ring.sleep(_SYNCED_MS)
            try:
                await self.parts.sync_log(self._key)
            except AnelError:
                return []
        return await self.parts.delete(self._key, work.unused, work.timestamp)

    async def move(self, trimmed: Reply) -> None:
        """Move batches if `Trim` has asked for that, at most up to the log's end at that time."""
        must_move = trimmed.part_work is not None and trimmed.part_work.must_move
        while must_move and (gathered := await self.move_some()):
            must_move = gathered.version.start < gathered.end < trimmed.stable

    @property
    def may_move_at_once(self) -> bool:
        """Whether `move_some` would not wait for other logs."""
        return len(_MOVERS.get(self._ring.backend, ())) < KAFKA_MOVERS_MAX

    async def move_some(self, *, keeps_newest: bool = True) -> Gathered | None:
        """Move the oldest rows when it is this log's turn; None if too many logs wait."""
        line = _MOVERS.setdefault(self._ring.backend, [])
        if len(line) >= KAFKA_MOVERS_WAITING_MAX:
            return None
        line.append(turn := object())
        try:
            while line.index(turn) >= KAFKA_MOVERS_MAX:
                await self._ring.sleep(_TURN_MS)
            reply = await self.ask(commands.Gather(keeps_newest))
            gathered = reply.gathered
            assert gathered is not None
            if gathered.version.start < gathered.end:
                await self.ask(commands.Move(gathered, await self.write_parts(reply.new_parts)))
            return gathered
        finally:
            line.remove(turn)

    async def write_parts(self, nameless: Sequence[tuple[Part, bytes]]) -> list[Part]:
        """Reserve names for parts, and only then store them."""
        names = (await self.ask(commands.Reserve(len(nameless)))).reserved
        named = list(zip(names, nameless, strict=True))
        await self.parts.write(self._key, [(name, [data]) for name, (_, data) in named])
        return [replace(part, name=name) for name, (part, _) in named]

    async def read_part(self, part: Part) -> bytes:
        if (data := await self.parts.read(self._key, part)) is None:
            raise moving.overtaken()
        return data
