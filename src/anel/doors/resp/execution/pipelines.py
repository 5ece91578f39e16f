"""Runs a *pipeline batch*: the commands on keys that wait together on one connection.

::

    HSET job a 1, RPUSH queue job, GET x    one Raft group has the keys: one program, three replies
    a1 a2 b1 a3, in the groups a and b      [a1 a2], then [b1], then [a3]
    the same without order between groups   [a1 a2 a3] beside [b1]

The commands of one program are a *piece*. Nobody has asked for atomicity, so the leader may run
only its first commands (`programs.batches`). The next command then runs alone, as it does after a
refusal, so that it fails alone. A piece whose outcome is unknown is never repeated.

Source: CORRECTNESS 19; docs/design/redis-commands.md#pipelines.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from operator import attrgetter

from anel.coordinator.fault import guarded
from anel.coordinator.tracing import Trace
from anel.doors.kit.ring import limited_of
from anel.doors.resp.client import BatchRequest, Client, Operation
from anel.doors.resp.declarations.command import Command
from anel.doors.resp.execution.batching import has_one_group, send_batch, size_of, submit
from anel.doors.resp.execution.local_strings import run_strings
from anel.doors.resp.execution.weak_reads import may_read_weakly
from anel.doors.resp.layout import SHORT_KEY_BYTES, prefix_of_tag
from anel.doors.resp.plan import ACROSS_TAGS
from anel.doors.resp.programs.payload import SCRIPT
from anel.doors.resp.programs.script_runs import DROPPED
from anel.doors.resp.protocol.failure import failure
from anel.env import Callback
from anel.errors import AnelError, OutcomeUnknown, Overloaded, RequestFailed, RequestRefused
from anel.limits import KEY_BATCH_BYTES_MAX
from anel.notices import Notice
from anel.programs.callers import OVERDUE

_LIMIT_SHARE = 0.02  # Of a database's size limit, which one program may pass by its own size.
_GROWTH = 4  # After a command has run alone, pieces regain their full length in three steps.
# A longer piece pays for its own program, and would only lose a turn by waiting for the node's batch.
_SHARING_COMMANDS_MAX = 10
_SCOPE, _WRITES, _WORDS, _TRACE = map(attrgetter, ("scope", "writes", "words", "trace"))
_SIZE = attrgetter("size_bytes")
_DROPPED = failure(Overloaded("the client has closed its connection: nothing was done"))

type Answer = Callable[[Sequence[Operation], Sequence[bytes]], None]
"""Finishes several operations, so that their replies are sent together."""


class _Member(Operation):
    """One command of a pipeline batch.

    Attributes:
        sent: The words as the client has sent them; `words` are those for a program.
        scope: What it must have in common with its neighbours to share their program: a group's
            id, or else a hash tag. None if it runs alone.
    """

    command: Command
    sent: list[bytes]
    words: list[bytes]
    keys: Sequence[bytes] = ()
    size_bytes = 0
    writes = True
    scope: int | bytes | None = 0
    trace: Trace | None = None

    def plan(self) -> bool:
        """Find its words and keys as MULTI would, and return whether it can share a program."""
        client, command = self.client, self.command
        assert command.plan is not None
        try:
            words = self.sent if command.resolve is None else command.resolve(client, self.sent)
            plan = words if isinstance(words, bytes) else command.plan(words, client.database)
        except RequestRefused:  # MOVE, for example, is no program.
            return False
        if isinstance(plan, bytes):
            return False
        if plan.parts[0].words[0] != SCRIPT and (plan.parts[0].is_open or not plan.keys):
            return False
        self.words, self.keys, self.writes = plan.parts[0].words, plan.keys, plan.writes
        if len(plan.parts) > 1:
            self.words = [self.words[0], *self.sent[1:]]
        return True


class PipelineBatch:
    """Collects commands with `add`, and runs them after `start`.

    Attributes:
        writes: Whether one of the commands so far may write.
    """

    def __init__(self, client: Client, answer: Answer) -> None:
        self._client = client
        self._answer = answer
        self._tracer = client.door.meter.tracer
        self._members: list[_Member] = []
        self._running = self._next_bytes = 0
        self._room_bytes = KEY_BATCH_BYTES_MAX
        if limited := limited_of(client.backend, client.table.id, str(client.database.number)):
            self._room_bytes = min(
                self._room_bytes, int(limited.limit.size_bytes * _LIMIT_SHARE)
            )
        self.writes = False

    def make_room(self, words: list[bytes]) -> bool:
        """Count a command's size, and return whether it still fits."""
        self._next_bytes = size_of(words)
        self._room_bytes -= self._next_bytes
        return self._room_bytes >= 0

    def add(self, command: Command, words: list[bytes]) -> Operation:
        member = _Member(self._client)
        member.command, member.sent, member.trace = command, words, self._tracer.current
        member.size_bytes = self._next_bytes
        if command.is_one_step and len(words[1]) <= SHORT_KEY_BYTES:  # No plan is needed.
            member.words, member.keys = [command.step, *words[1:]], words[1:2]
            member.writes = not command.reads_keys
        elif not member.plan():
            member.scope = None
        self.writes |= member.writes
        self._members.append(member)
        return member

    def start(self) -> None:
        if self._members:
            self._stages = self._divide()
            self._start_stage()

    def _divide(self) -> Iterator[list[list[_Member]]]:
        """Yield the stages, which run in turn. The series of one stage run concurrently."""
        client, members = self._client, self._members
        if client.database.tag is not None or has_one_group(client):
            yield [members]
            return
        for member in members:
            # A script may use keys that it does not name, so its group is not known.
            is_script = bool(member.keys) and member.words[0] == SCRIPT
            scopes = set(
                map(client.database.tag_of if is_script else self._scope_of, member.keys)
            )
            member.scope = min(scopes) if len(scopes) == 1 else None
        if client.keeps_order_between_groups:
            yield [members]
            return
        # A command whose group is unknown, or that has several, may overtake no other.
        for is_known, some in groupby(members, lambda each: isinstance(each.scope, int)):
            series: dict[object, list[_Member]] = {}
            for member in some:
                series.setdefault(member.scope if is_known else None, []).append(member)
            if len(series) > 1 and self._is_order_expected(series.values()):
                client.backend.notices.give(Notice.REDIS_UNORDERED_PIPELINE)
            yield list(series.values())

    def _is_order_expected(self, series: Iterable[list[_Member]]) -> bool:
        """Return whether concurrent series write, although nobody has chosen to give up order."""
        client = self._client
        is_chosen = client.order is not None or client.door.settings.ordered_pipelines != "auto"
        return not is_chosen and sum(any(map(_WRITES, each)) for each in series) > 1

    def _scope_of(self, key: bytes) -> int | bytes:
        client = self._client
        tag = client.database.tag_of(key)
        return client.backend.transactions.group_of(prefix_of_tag(client.table.id, tag)) or tag

    def _start_stage(self) -> None:
        stage = next(self._stages, [])
        self._running = len(stage)
        for members in stage:
            _Series(self._client, members, self._answer, self._on_series_end).go_on()

    def _on_series_end(self) -> None:
        self._running -= 1
        if not self._running:
            self._start_stage()


class _Series:
    """Runs commands piece by piece, each once the one before it has ended."""

    def __init__(
        self, client: Client, members: list[_Member], answer: Answer, done: Callback
    ) -> None:
        self._client = client
        self._rest = members  # It begins with the running piece.
        self._answer = answer
        self._done = done
        self._piece: list[_Member] = []
        self._length_max = len(members)
        self._is_starting = False

    def go_on(self) -> None:
        client, rest = self._client, self._rest
        if client.is_gone or client.is_overdue():
            self._end([_DROPPED if client.is_gone else failure(OVERDUE)] * len(rest))
            return
        scope, run = next(groupby(rest[: self._length_max], _SCOPE))
        self._piece = piece = rest[:1] if scope is None else list(run)
        trace = next(filter(None, map(_TRACE, piece)), None)
        self._is_starting = True
        client.door.meter.tracer.run(trace, guarded(self._start, self._fail))
        self._is_starting = False

    def _start(self) -> None:
        client, piece = self._client, self._piece
        if len(piece) > 1:
            run_strings(client, list(map(_WORDS, piece)), guarded(self._on_strings, self._fail))
        elif isinstance(reply := piece[0].command.run(client, piece[0].sent), bytes):
            self._on_reply(reply)
        else:
            reply.when_done = self._on_reply

    def _on_reply(self, reply: bytes) -> None:
        # On a full disk, every longer piece would be refused again.
        if not reply.startswith(b"-OOM"):
            self._length_max = max(self._length_max, _GROWTH)
        self._end([reply])

    def _on_strings(self, replies: Sequence[bytes] | AnelError | None) -> None:
        if replies is None:
            self._submit()
        else:
            self._on_replies(replies)

    def _submit(self) -> None:
        client, piece = self._client, self._piece
        keys = list({key: None for each in piece for key in each.keys})
        tags = dict.fromkeys(map(client.database.tag_of, keys or (b"",)))
        request = BatchRequest(
            client,
            next(iter(tags)) if len(tags) == 1 else ACROSS_TAGS,
            keys,
            list(map(_WORDS, piece)),
            sum(map(_SIZE, piece)),
            self._on_replies,
            has_script=any(each.words[0] == SCRIPT for each in piece),
        )
        writes = any(map(_WRITES, piece))
        if not (writes and len(piece) < _SHARING_COMMANDS_MAX and submit(request)):
            send_batch([request], writes=writes)

    def _on_replies(self, replies: Sequence[bytes] | AnelError) -> None:
        piece = self._piece
        if not isinstance(replies, AnelError):
            self._length_max = self._length_max * _GROWTH if len(replies) == len(piece) else 1
            self._end(replies)
        elif isinstance(replies, RequestRefused):
            self._on_replies(())
        elif isinstance(replies, OutcomeUnknown):
            self._fail(replies)  # A repeated read could see a write that was sent after it.
        elif isinstance(replies, RequestFailed) and not (
            self._client.is_readonly or may_read_weakly(self._client)
        ):
            self._fail(replies)
        else:
            self._retry_reads(replies)

    def _retry_reads(self, reason: AnelError) -> None:
        """Fail only the writes. Alone, a read may need no majority, or meet no damaged row."""
        piece = self._piece
        for member in piece:
            member.scope = None
        self._rest[: len(piece)] = sorted(piece, key=_WRITES, reverse=True)
        self._end([failure(reason)] * sum(map(_WRITES, piece)))

    def _fail(self, reason: AnelError) -> None:
        if self._piece:
            self._end([failure(reason)] * len(self._piece))

    def _end(self, replies: Sequence[bytes]) -> None:
        """Answer the first commands, and go on with the others."""
        if replies and replies[-1] == DROPPED and self._client.has_left():  # See `departures`.
            replies = [*replies, *[DROPPED] * (len(self._rest) - len(replies))]
        ended, self._rest = self._rest[: len(replies)], self._rest[len(replies) :]
        self._piece = []
        traces: list[Trace] = list(filter(None, map(_TRACE, ended)))
        # They share the first one's steps, of which some arrive later.
        for trace in traces[1:]:
            trace.steps = traces[0].steps
        self._answer(ended, replies)
        if not self._rest:
            self._done()
        elif self._is_starting:  # Nothing has waited, so let other connections run.
            self._client.backend.post(self.go_on)
        else:
            self._client.backend.door_calls.pauses.check()  # See `RespDoor.on_pause`.
            self.go_on()
