"""Tells the leader which overdue scripts have lost their clients.

A client that times out closes its connection and sends its script again. A script that has begun
goes on. Any other is dropped when its turn comes, so that the repeats do not pile up.

Source: docs/design/late-requests.md#admission.
"""

from collections.abc import Sequence

from anel.doors.kit.peer_calls import broadcast
from anel.doors.resp.client import Client
from anel.doors.resp.programs.payload import SCRIPT, Words
from anel.doors.resp.programs.script_runs import RUNNERS, script_in
from anel.env import Callback
from anel.limits import ADMISSION_OVERDUE_MS, PROGRAM_SHARING_MS

type _Sent = Sequence[tuple[Client, Sequence[Words]]]


def watch_scripts(sent: _Sent) -> Callback:
    """Watch the clients that have sent some commands, until the returned function is called."""
    return _Watch(sent).stop


class _Watch:
    def __init__(self, sent: _Sent) -> None:
        self._sent = sent
        self._backend = sent[0][0].backend
        self._timer = self._backend.set_timer(ADMISSION_OVERDUE_MS, self._check)

    def _check(self) -> None:
        left = {client for client, _ in self._sent if client.has_left()}
        tickets = [
            script_in(words).ticket
            for client, commands in self._sent
            for words in commands
            if client in left and words[0] == SCRIPT
        ]
        if tickets:
            broadcast(RUNNERS, self._backend.door_calls, "drop", tickets)
        self._sent = [each for each in self._sent if each[0] not in left]
        if self._sent:
            self._timer = self._backend.set_timer(PROGRAM_SHARING_MS, self._check)

    def stop(self) -> None:
        self._timer.cancel()
