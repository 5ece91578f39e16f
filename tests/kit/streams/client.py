"""One imagined client: a connection to some node, questions on it, and what came of them.

What it saw goes into a `History`, whichever protocol it speaks. It connects again when told to;
questions that were under way when a connection broke stay unknown for ever.
"""

import asyncio  # determinism: its protocols' interface, on a loop of our own
from collections.abc import Callable
from typing import cast

from anel.env import Address
from anel.simulation.checkers.history import History, Read, Write
from tests.kit.streams.connection import Endpoint
from tests.kit.streams.loop import MS
from tests.kit.streams.network import Network
from tests.kit.streams.speech import ClientReply, CqlSpeech, Heard, Speech

TIMEOUT_MS = 12_000  # Longer than any request may take; a link that is half open never answers.
CONNECT_MS_MAX = 5_000
QUESTIONS = 30_000


class StreamClient(asyncio.Protocol):
    """A client.

    Args:
        network: What it is connected to.
        host: Its machine.
        converse: Makes the speech of one connection.
        history: What all clients did and saw.

    Attributes:
        complaints: Answers that no server should give.
        unanswered: Questions given up on while their connection stood.
        server: The node it is or was connected to.
    """

    def __init__(
        self, network: Network, host: str, converse: Callable[[], Speech], history: History
    ) -> None:
        self._network = network
        self._loop = network.loop
        self._converse = converse
        self._history = history
        self._end: Endpoint | None = None
        self._connecting: asyncio.Task[None] | None = None
        self._question = 0
        self._asked: dict[int, Read | Write] = {}
        self.host = host
        self.speech: Speech = converse()
        self.complaints: list[str] = []
        self.unanswered = 0
        self.heard = 0
        self.server: Address | None = None

    @property
    def is_ready(self) -> bool:
        """Questions may be asked."""
        return self._end is not None and self.speech.is_ready and len(self._asked) < 256

    @property
    def is_connecting(self) -> bool:
        """An attempt to connect has neither succeeded nor timed out."""
        return self._connecting is not None

    @property
    def is_greeted(self) -> bool:
        """Statements may be run."""
        speech = self.speech
        return self._end is not None and (
            not isinstance(speech, CqlSpeech) or speech.is_greeted
        )

    @property
    def under_way(self) -> int:
        """How many questions have no answer yet."""
        return len(self._asked)

    def connect(self, server: Address) -> None:
        """Try to connect, unless it is or tries to be; after a while it gives up."""
        if self._end is None and self._connecting is None:
            self.server = server
            self._connecting = self._loop.create_task(self._connect(server))

    def disconnect(self) -> None:
        """Drop the connection."""
        if self._end is not None:
            self._end.abort()

    def read_on(self, *, reads: bool) -> None:
        """Read what comes, or leave it lying."""
        if self._end is not None:
            if reads:
                self._end.resume_reading()
            else:
                self._end.pause_reading()

    def write(self, key: bytes, value: bytes) -> None:
        """Write a value that no other write has."""
        write = Write(key, value, self._loop.now_ns)
        self._history.writes.append(write)
        number = self._ask(write)
        self._say(self.speech.write(number, key, value))

    def read(self, key: bytes) -> None:
        """Read a key."""
        number = self._ask(Read(key, None, self._loop.now_ns, 0))
        self._say(self.speech.read(number, key))

    def change_schema(self, text: str) -> Write:
        """Run a statement that changes the schema; what is given back tells when it is done."""
        assert isinstance(self.speech, CqlSpeech)
        asked = Write(b"", None, self._loop.now_ns)
        number = self._ask(asked)
        self._say(self.speech.statement(number, text))
        return asked

    def time_out(self) -> None:
        """Give a connection up on which a question has waited for too long."""
        oldest = next(iter(self._asked.values()), None)
        if oldest is not None and self._loop.now_ns - oldest.began > TIMEOUT_MS * MS:
            self.unanswered += len(self._asked)
            self.disconnect()

    def _ask(self, asked: Read | Write) -> int:
        self._question = (self._question + 1) % QUESTIONS
        self._asked[self._question] = asked
        return self._question

    def _say(self, data: bytes) -> None:
        assert self._end is not None
        self._end.write(data)

    async def _connect(self, server: Address) -> None:
        try:
            async with asyncio.timeout(CONNECT_MS_MAX / 1000):
                await self._network.connect(self.host, server, lambda: self)
        except OSError, TimeoutError:
            self._history.unavailable += 1
        finally:
            self._connecting = None

    # For the loop.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Greet."""
        self._end = cast("Endpoint", transport)
        self.speech = self._converse()
        if greeting := self.speech.greet():
            self._end.write(greeting)

    def data_received(self, data: bytes) -> None:
        """Note what was answered."""
        answers, said = self.speech.receive(data)
        for answer in answers:
            self._hear(answer)
        if said and self._end is not None:
            self._end.write(said)

    def connection_lost(self, exc: Exception | None) -> None:
        """Forget what was asked: nobody will answer."""
        self._end = None
        self._history.timeouts += len(self._asked)
        self._asked.clear()

    def _hear(self, answer: ClientReply) -> None:
        asked = self._asked.pop(answer.question, None)
        self.heard += 1
        wanted = Heard.DONE if isinstance(asked, Write) else Heard.VALUE
        if asked is None or answer.heard not in {wanted, Heard.REFUSED, Heard.UNKNOWN}:
            self.complaints.append(f"client {self.host} heard {answer!r} to {asked!r}")
        elif answer.heard is Heard.REFUSED:
            self._history.unavailable += 1
            if isinstance(asked, Write):
                asked.refused = True
        elif answer.heard is Heard.UNKNOWN:
            self._history.timeouts += 1
        elif isinstance(asked, Write):
            asked.ended = self._loop.now_ns
            asked.acknowledged = True
        else:
            asked.ended = self._loop.now_ns
            asked.value = answer.value
            self._history.reads.append(asked)
