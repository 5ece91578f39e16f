"""Orders one connection's commands: when each may start, and when its reply is sent.

::

    SET a 1    SET b 2    GET a    GET b    PING
    |          |          |        |        `- answered, and sent after all before it
    |          |          |        `- starts when SET b has ended
    |          |          `- starts when SET a has ended
    `----------`- both under way at once

A batched command (`batching.py`) only has to wait until the previous command has entered the
key's queue in the batcher.

A `Turn` is a command that is running, waits for earlier commands on its keys, or has a reply that
waits for earlier replies. This module only tracks those dependencies; it runs no commands and
does no I/O.
"""

from collections import deque
from collections.abc import Iterable, KeysView

from anel.doors.resp.declarations.command import Command


class Turn:
    """One command's entry in a connection's pipeline, with its dependencies and its reply.

    Attributes:
        command: The command to start once it is unblocked; None once it is running.
        reply: None until the command has ended.
        blockers: How many earlier turns must end before this one starts. A turn that shares
            several keys with this one is counted once per key.
        followers: The turns that wait for this one.
        is_batched: Whether it has entered its key's queue in the batcher.
        is_muted: Whether its reply is dropped.
        ahead: The earlier turn that this one was allowed to follow into the batcher, until this
            one has entered the batcher too.
    """

    # Most turns never wait, and keep these defaults.
    command: Command | None = None
    words: list[bytes]  # Set with `command`.
    blockers = 0
    is_batched = is_muted = False
    ahead: "Turn | None" = None

    def __init__(self, keys: Iterable[bytes] = (), reply: bytes | None = None) -> None:
        self.keys, self.reply = keys, reply
        self.followers: list[Turn] = []


class Pipeline:
    """The commands of one connection that have not been answered yet.

    Attributes:
        queue: The turns of those commands, oldest first. Other classes only read it.
    """

    def __init__(self) -> None:
        self.queue: deque[Turn] = deque()
        self._last: dict[bytes, Turn] = {}  # The latest unfinished turn on each key.

    @property
    def busy(self) -> KeysView[bytes]:
        """The keys of turns that have not ended."""
        return self._last.keys()

    def begin(self, keys: Iterable[bytes]) -> Turn:
        """Add a turn on keys that are not busy, so that it may start at once."""
        turn = Turn(keys)
        for key in keys:
            self._last[key] = turn
        self.queue.append(turn)
        return turn

    def is_batched(self, key: bytes) -> bool:
        """Return whether all turns on a key are in the batcher, so another may follow at once."""
        return self._last[key].is_batched

    def entered(self, turn: Turn) -> list[Turn]:
        """Record that a waiting turn has entered the batcher.

        Return the turns that waited for it and may now enter the batcher behind it.
        """
        turn.is_batched, turn.ahead = True, None
        return self._let_follow(turn)

    def _let_follow(self, turn: Turn) -> list[Turn]:
        ready = [each for each in turn.followers if each.command and each.command.is_batched]
        for follower in ready:
            turn.followers.remove(follower)
            follower.blockers, follower.ahead = 0, turn
        return ready

    def is_only(self, turn: Turn) -> bool:
        """Return whether a turn is the only one in the pipeline."""
        return len(self.queue) == 1 and self.queue[0] is turn

    def wait(self, keys: Iterable[bytes], command: Command, words: list[bytes]) -> None:
        """Add a turn that starts once all earlier turns on its keys have ended."""
        turn = Turn(keys)
        turn.command = command
        turn.words = words
        for key in keys:
            before = self._last.get(key)
            if before is not None and before is not turn:
                before.followers.append(turn)
                turn.blockers += 1
            self._last[key] = turn
        self.queue.append(turn)

    def reply(self, reply: bytes) -> None:
        """Queue the reply of a finished command behind the unfinished ones."""
        self.queue.append(Turn(reply=reply))

    def end(self, turn: Turn, reply: bytes) -> list[Turn]:
        """End a turn, and return the turns that this unblocks."""
        turn.reply = b"" if turn.is_muted else reply
        ahead = turn.ahead
        if ahead is not None and ahead.reply is None:
            # It was refused before it entered the batcher, so `ahead` takes its place.
            ahead.followers += turn.followers
            for key in turn.keys:
                if self._last.get(key) is turn:
                    self._last[key] = ahead
            return self._let_follow(ahead)
        for key in turn.keys:
            if self._last.get(key) is turn:
                del self._last[key]
        ready = []
        for follower in turn.followers:
            follower.blockers -= 1
            if not follower.blockers:
                ready.append(follower)
        return ready

    def take(self, output: list[bytes]) -> None:
        """Move the replies that are ready to be sent, in order, to `output`."""
        queue = self.queue
        while queue and (reply := queue[0].reply) is not None:
            output.append(reply)
            queue.popleft()

    def clear(self) -> None:
        self.queue.clear()
        self._last.clear()
