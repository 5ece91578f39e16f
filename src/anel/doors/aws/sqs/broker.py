"""A node's access to queues: batches the commands on each queue, and holds long polls."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from anel.data.schema.schema import AWS
from anel.doors.aws.sqs import commands
from anel.doors.aws.sqs.commands import Command, Delivery, Receive, Reply
from anel.doors.aws.sqs.errors import SqsError
from anel.doors.aws.sqs.follow_ups import (
    CALLS,
    FILLED,
    QUEUES,
    follow_up,
    queue_program,
)
from anel.doors.kit.key_batcher import BatchDone, KeyBatcher, Request
from anel.doors.kit.peer_calls import PeerCalls
from anel.doors.kit.polls.watches import EXCLUSIVE, Watches
from anel.doors.kit.ring import Ring, call
from anel.env import Callback
from anel.errors import AnelError, OutcomeUnknown
from anel.flow import Signal
from anel.limits import KEY_BATCH_BYTES_MAX, SQS_SLICE_MESSAGES
from anel.request_context import RequestContext, SharedContext, acting, under

TOPICS = "topics"
_MESSAGE_WEIGHT = KEY_BATCH_BYTES_MAX // SQS_SLICE_MESSAGES  # Bounds the messages in a batch.
_SLICES_MAX = 16  # Of dead letters and gaps that one attempt to receive works through.

type _Queued = tuple[Command, RequestContext | None]


class Broker:
    """Runs commands and long polls on queues, for both SQS and SNS on one node."""

    def __init__(self, ring: Ring) -> None:
        self.ring = ring
        backend = ring.backend
        self._batcher = KeyBatcher[str, _Queued](backend.post, calls=backend.door_calls)
        self.watches = Watches(backend, PeerCalls(CALLS, backend.door_calls), FILLED)

    def check_ready(self) -> None:
        """Refuse a request while this node may lack the tables only because it is being refilled."""
        table = self.ring.backend.table
        if not (table(AWS, QUEUES) or table(AWS, TOPICS)):
            self.ring.check_not_refilling()

    async def ask(
        self, name: str, command: Command, has_client_left: Callable[[], bool] = bool
    ) -> Reply:
        """Run a command and its follow-ups; see `Request.has_client_left`.

        Raises:
            SqsError: The queue refused it.
        """
        reply = await self.run(name, command, has_client_left)
        if reply.refusal:
            raise SqsError(reply.refusal.code, reply.refusal.message)
        with suppress(AnelError):  # The command has succeeded, and the sweeper does the rest.
            await follow_up(self.ring, self.run, name, reply)
        return reply

    async def run(
        self, name: str, command: Command, has_client_left: Callable[[], bool] = bool
    ) -> Reply:
        def submit(done: Callable[[bytes | AnelError], None]) -> None:
            request = Request(
                (command, acting.context),
                _weight(command),
                done,
                has_client_left=has_client_left,
            )
            self._batcher.submit(name, request, self._execute)

        try:
            reply = commands.decode_reply(await call(submit))
        except OutcomeUnknown:
            self.watches.announce(name.encode())
            raise
        if reply.has_filled:
            self.watches.announce(name.encode())
        elif isinstance(command, commands.Purge) and command.deletes_queue:
            self.watches.announce(name.encode())  # Its long polls end.
        return reply

    async def receive(
        self,
        name: str,
        command: Receive,
        wait_s: int | None,
        when_gone: Callable[[Callback], None],
        check_rights: Callback,
    ) -> list[Delivery]:
        """Receive messages, waiting for them up to `wait_s` or else the queue's default.

        The wait ends with an error if the queue is deleted, even if another takes its name, and if
        `check_rights` raises one before a further attempt.
        """
        reply = await self._receive_now(name, command)
        wait_s = reply.wait_s if wait_s is None else wait_s
        if reply.deliveries or not wait_s:
            return reply.deliveries
        command = replace(command, first_number=reply.first_number)
        gone: Signal[None] = Signal()
        when_gone(partial(gone.fire, None))

        async def attempt() -> list[Delivery]:
            check_rights()
            return [] if gone.is_fired else (await self._receive_now(name, command)).deliveries

        found = await self.watches.wait_for(
            [name.encode()], attempt, 1000 * wait_s, gone.when_fired, group=EXCLUSIVE
        )
        if found is None:
            return []
        if gone.is_fired:
            # Another try of the same attempt may have given the client these very receipts.
            if not (command.attempt_id and commands.is_fifo(name)):
                await self._release(name, found)
            return []
        # More may be ready, and only the first message of a list wakes a poll.
        self.watches.notify([name.encode()])
        return found

    async def _release(self, name: str, deliveries: list[Delivery]) -> None:
        """Make messages visible again that were taken for a client who will not get them."""
        await self.run(name, commands.ChangeVisibility([(d.receipt, 0) for d in deliveries]))

    async def _receive_now(self, name: str, command: Receive) -> Reply:
        reply = Reply()
        for _ in range(_SLICES_MAX):
            reply = await self.ask(name, command)
            if not reply.is_unfinished:
                return reply
        self.watches.announce(name.encode())  # A long poll carries on.
        return reply

    def _execute(self, name: str, batch: Sequence[_Queued], done: BatchDone) -> None:
        def ended(answer: bytes | AnelError) -> None:
            done(answer if isinstance(answer, AnelError) else commands.decode_replies(answer))

        table, program = queue_program(self.ring, name, [command for command, _ in batch])
        under(SharedContext(each for _, each in batch), self.ring.submit, table, program, ended)


def _weight(command: Command) -> int:
    match command:
        case commands.Send(sent):
            return sum(max(entry.message.size_bytes, _MESSAGE_WEIGHT) for entry in sent)
        case commands.Receive(count):
            return count * _MESSAGE_WEIGHT
        case commands.Confirm(relayed):
            return len(relayed) * _MESSAGE_WEIGHT
        case commands.Delete(receipts):
            return len(receipts) * _MESSAGE_WEIGHT
        case commands.ChangeVisibility(timeouts_s):
            return len(timeouts_s) * _MESSAGE_WEIGHT
        case _:
            return _MESSAGE_WEIGHT
