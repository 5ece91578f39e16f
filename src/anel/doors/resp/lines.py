"""Commands that write the same key stand in a line, and go together as one program.

::

    LPUSH q a                      nothing is under way on q: it is a program at once
    LPUSH q b, RPOP q, LPUSH q c   came meanwhile: one program, once the first has its answer

So a queue, counter or stream that many clients write is read, logged and written once for all
of them. A line keeps its order, which lets a pipeline's commands on one key enter it together.
As in a transaction, each command has a reply of its own, and one that fails changes nothing.

Source: CORRECTNESS 19.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from itertools import islice

from anel.coordinator.fault import fault
from anel.doors.resp.client import Client, InLine, Operation
from anel.doors.resp.fanout import Done
from anel.doors.resp.layout import SHORT_KEY_BYTES, check_keys, check_written
from anel.doors.resp.plan import Part, Plan
from anel.doors.resp.programs.payload import one_command, replies_of, transaction
from anel.doors.resp.protocol.failure import failure
from anel.doors.resp.protocol.reply import NULL_ARRAYS
from anel.doors.resp.running import PartRun, run_program, start_program
from anel.doors.resp.waiting_room import NOTHING
from anel.errors import AnelError, Overloaded, RequestRefused, Timeout
from anel.limits import RESP_BATCH_BYTES_MAX, RESP_BATCH_COMMANDS_MAX


def run_in_line(name: bytes, client: Client, words: list[bytes]) -> bytes | Operation:
    """Run a command that writes one key, which is its second word."""
    key = words[1]
    if len(key) > SHORT_KEY_BYTES:
        check_keys([key])
        check_written([key], client.backend)
    operation = PartRun(client)
    _enter(client, key, [name, *words[1:]], operation.done)
    return operation.reply or operation


def start_in_line(client: Client, plan: Plan, part: Part, done: Done) -> None:
    """Start the program of a part, in its key's line if it writes one key."""
    if plan.writes and len(part.keys) == 1:
        _enter(client, part.keys[0], part.words, done)
    else:
        start_program(client, plan, part, done)


def _enter(client: Client, key: bytes, words: list[bytes], done: Done) -> None:
    # A program writes all its replies in one version of the protocol.
    name = client.database.number, client.protocol, key
    waiting = client.door.lines.get(name)
    if waiting is None:
        _Line(client, name).run([(client, words, done)])
    else:
        waiting.append((client, words, done))


class _Line:
    """The commands on one key, from the first until none is left."""

    __slots__ = ("_door", "_name", "_reply_size", "_running", "_singly", "_waiting")

    def __init__(self, client: Client, name: tuple[int, int, bytes]) -> None:
        self._door = client.door
        self._name = name
        self._waiting: deque[InLine] = deque()
        self._running: Sequence[InLine] = ()
        self._singly = 0  # So many were refused together, and go one by one.
        self._reply_size = 0  # The last program's mean: replies are logged and sent, too.
        self._door.lines[name] = self._waiting

    def run(self, commands: Sequence[InLine]) -> None:
        """Start the program of some commands."""
        self._running = commands
        _, protocol, key = self._name
        client, words, _ = commands[0]
        try:
            if len(commands) == 1:
                payload = one_command(words, protocol=protocol, is_read=False)
                is_shared = False
            else:
                all_words = [words for _, words, _ in commands]
                payload = transaction(all_words, (), protocol=protocol, is_read=False)
                is_shared = any(other is not client for other, _, _ in commands)
            tag = client.database.tag_of(key)
            run_program(
                client, tag, (key,), payload, self._take, writes=True, is_shared=is_shared
            )
        except Exception as error:  # noqa: BLE001 - It fails these commands; the line goes on.
            self._take(fault(error))

    def _take(self, answer: bytes | AnelError) -> None:
        commands, self._running = self._running, ()
        if not commands:
            return
        replies = self._replies(answer, len(commands))
        if len(commands) > 1 and isinstance(replies[0], RequestRefused):
            # Nothing was done: they may be too large together, or one of them is at fault.
            self._waiting.extendleft(reversed(commands))
            self._singly = len(commands)
        else:
            self._wake(commands[0][0], replies)
            for (_, _, done), reply in zip(commands, replies, strict=True):
                _answer(done, reply)
        if isinstance(answer, bytes):
            self._reply_size = len(answer) // len(commands)
        elif isinstance(answer, (Timeout, Overloaded)):
            self._shorten()
        self._after_program()

    def _after_program(self) -> None:
        if self._waiting:
            self._door.backend.post(self._go_on)
        else:
            del self._door.lines[self._name]

    @staticmethod
    def _replies(answer: bytes | AnelError, count: int) -> Sequence[bytes | AnelError]:
        if count == 1 or isinstance(answer, AnelError):
            return [answer] * count
        try:
            return replies_of(answer) or ()
        except AnelError as error:
            return [error] * count

    def _wake(self, client: Client, replies: Sequence[bytes | AnelError]) -> None:
        """Wake the clients that are blocked on the key, unless all replies were empty."""
        waiting = self._door.waiting
        if waiting.hearers and any(reply not in NOTHING for reply in replies):
            waiting.tell([client.database.name(self._name[2])])

    def _shorten(self) -> None:
        """Refuse all but the last program's worth, which else would wait a timeout for each."""
        late = Overloaded("too many commands wait for this key: nothing was done")
        self._singly = 0
        for _ in range(len(self._waiting) - self._fitting(reversed(self._waiting))):
            _answer(self._waiting.popleft()[2], late)

    def _go_on(self) -> None:
        if self._singly:
            self._singly -= 1
            count = 1
        else:
            count = self._fitting(self._waiting)
        commands = []
        for command in [self._waiting.popleft() for _ in range(count)]:
            client, _, done = command
            if client.blocked is not None and client.blocked.is_abandoned:
                _answer(done, NULL_ARRAYS[client.protocol])  # It would take an element with it.
            else:
                commands.append(command)
        if commands:
            self.run(commands)
        else:
            self._after_program()

    def _fitting(self, commands: Iterable[InLine]) -> int:
        """Count how many of some commands make one program; the first always does."""
        count = size = 0
        for _, words, _ in islice(commands, RESP_BATCH_COMMANDS_MAX):
            size += sum(map(len, words)) + self._reply_size
            if count and size > RESP_BATCH_BYTES_MAX:
                break
            count += 1
        return count


def _answer(done: Done, reply: bytes | AnelError) -> None:
    try:
        done(reply)
    except Exception as error:  # noqa: BLE001 - It fails this command, nothing else.
        done(failure(fault(error)))
