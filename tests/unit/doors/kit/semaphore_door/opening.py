"""A complete door: counting semaphores over a line protocol. `docs/howto/add-a-door.md` explains it.

::

    POST jobs         ->  OK             adds a permit
    WAIT jobs 5000    ->  OK | TIMEOUT   takes one, waiting for at most so many milliseconds
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial

from anel.data import mutation, row
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.schema_state import Column, TableDefinition
from anel.data.token import murmur3_token
from anel.doors.kit.backend import Backend
from anel.doors.kit.door import Connection, Host, OpenDoor
from anel.doors.kit.key_batcher import BatchDone, KeyBatcher, Request
from anel.doors.kit.peer_calls import PeerCalls
from anel.doors.kit.session import PacedSession
from anel.doors.kit.watches import LongPoll, Watches
from anel.errors import AnelError, InvalidRequest, NotAuthorised, NotReady
from anel.programs.program import Language, Moment, Outcome, Program
from anel.registry import Door

DOOR = Door(
    "semaphore",
    7800,
    "Semaphores",
    f"{__name__}:open_door",
    evaluators={"EXTERNAL": f"{__name__}:evaluate"},
    metrics={"anel_semaphore_programs_total": "Programs run by the semaphore door."},
)

KEYSPACE, TABLE = "anel_semaphores", "permits"
COLUMNS = (Column("name", "blob", "partition"), Column("free", "bigint"))
POST, TAKE = b"+", b"-"
LINE_BYTES_MAX = 256
IN_FLIGHT_MAX = 64

Done = Callable[[bytes | AnelError | None], None]


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Apply a batch of operations, one byte each; answer 1 for each that succeeded, else 0."""
    cell = row.live(row.decode(rows[mutation.ROW]), moment.now_ms).cells.get((b"free", b""))
    before = free = 0 if cell is None else int.from_bytes(cell.value)
    answer = bytearray()
    for operation in payload:
        after = free + 1 if operation == POST[0] else free - 1
        answer.append(after >= 0)
        free = max(after, 0)
    if free == before:
        return Outcome(bytes(answer))
    written = row.encode([row.cell(b"free", free.to_bytes(8), moment.timestamp)])
    return Outcome(bytes(answer), ((mutation.ROW, written),))


class Semaphores:
    """What all connections of one node share."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend
        self.watches = Watches(backend, PeerCalls(DOOR.name, backend.door_calls))
        self.programs = 0
        self._batcher: KeyBatcher[bytes, bytes] = KeyBatcher(backend.post)

    def post(self, name: bytes, done: Done) -> None:
        """Add a permit, and wake a waiting client on any node."""

        def on_result(result: bytes | AnelError) -> None:
            self.watches.notify([name])  # Also after an error: the outcome may be unknown.
            done(result)

        self._batcher.submit(name, Request(POST, 1, on_result), self._execute)

    def try_take(self, name: bytes, done: Done) -> None:
        """Take a permit; `done` gets None if there is none."""
        request = Request(TAKE, 1, lambda result: done(None if result == b"\0" else result))
        self._batcher.submit(name, request, self._execute)

    def _execute(self, name: bytes, operations: Sequence[bytes], done: BatchDone) -> None:
        backend = self.backend
        if backend.table(KEYSPACE, TABLE) is None:
            backend.schema.found_tables(
                KEYSPACE, {TABLE: TableDefinition(COLUMNS, serial=True)}
            )
        table = backend.table(KEYSPACE, TABLE)
        prefix = mutation.prefix_of(table.id, murmur3_token(name), name)
        program = Program(
            Language.EXTERNAL, prefix, (mutation.ROW,), b"".join(operations), True
        )

        def on_answer(answer: bytes | AnelError) -> None:
            done(
                answer if isinstance(answer, AnelError) else [bytes([each]) for each in answer]
            )

        self.programs += 1
        backend.programs.run(
            table, program, ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM, on_answer
        )


class SemaphoreSession(PacedSession):
    """One connection. Requests run concurrently, and are answered as they complete."""

    def __init__(self, semaphores: Semaphores, connection: Connection) -> None:
        super().__init__(connection.write, connection.close)
        self._semaphores = semaphores
        self._input = b""
        self._in_flight: dict[object, LongPoll | None] = {}

    @property
    def is_idle(self) -> bool:
        return not self._in_flight

    def receive(self, data: bytes) -> None:
        *lines, self._input = (self._input + data).split(b"\n")
        too_long = max(map(len, (*lines, self._input))) > LINE_BYTES_MAX
        if too_long or len(self._in_flight) + len(lines) > IN_FLIGHT_MAX:
            self._end(b"ERROR a line is too long, or too many requests are in flight\n")
            return
        for line in lines:
            self._start(line.split())

    def closed(self) -> None:
        super().closed()
        for poll in list(self._in_flight.values()):
            if poll is not None:
                poll.cancel()

    def _start(self, words: list[bytes]) -> None:
        semaphores, request = self._semaphores, object()
        self._in_flight[request] = None
        done = partial(self._reply, request)
        match words:
            case _ if not semaphores.backend.ready:
                done(NotReady("this node is stopping"))
            case _ if semaphores.backend.logins.at_first is None:
                done(NotAuthorised("this ring requires a login, and this door has none"))
            case [b"POST", name]:
                semaphores.post(name, done)
            case [b"WAIT", name, ms] if ms.isdigit() and len(ms) < 9:
                attempt = partial(semaphores.try_take, name)
                poll = LongPoll(semaphores.watches, [name], attempt, done, timeout_ms=int(ms))
                self._in_flight[request] = poll
                poll.start()
            case _:
                done(InvalidRequest("expected POST name, or WAIT name milliseconds"))

    def _reply(self, request: object, result: bytes | AnelError | None) -> None:
        del self._in_flight[request]
        if self.is_over:
            return
        if isinstance(result, AnelError):
            self._write(f"ERROR {result.text}\n".encode())
        else:
            self._write(b"TIMEOUT\n" if result is None else b"OK\n")


def open_door(host: Host) -> OpenDoor:
    """Open the door on one node."""
    semaphores = Semaphores(host.backend)
    return OpenDoor(
        session=partial(SemaphoreSession, semaphores),
        connections_max=1_000,
        refusal=b"ERROR too many connections\n",
        measures=lambda: [("anel_semaphore_programs_total", "", semaphores.programs)],
        shared=semaphores,
    )
