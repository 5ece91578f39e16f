"""The two routes that cover all processes of a machine: `/metrics` and `/readyz`.

Process 0 alone serves the machine's HTTP port, so that the console's charts stay with one
process. It passes these two requests on to the others, and merges their answers with its own.

Source: docs/design/processes.md#several-processes-on-a-machine.
"""

from collections.abc import Callable, Iterable
from functools import partial
from io import BytesIO
from typing import Protocol

import msgspec

from anel.doors.http.failure import failure
from anel.doors.kit.http import Request, Respond, Response
from anel.errors import NotReady
from anel.security.roles import ANYONE, Anyone, Principal, Roles

_METRICS, _READINESS = "/metrics", "/readyz"
_NOT_READY = b"# HELP anel_ready\nanel_ready 0\n"


class Siblings(Protocol):
    """The other processes of a machine.

    Attributes:
        process: The index of this process.
    """

    process: int

    def ask(self, question: bytes, done: Callable[[dict[int, bytes]], None]) -> None:
        """Send a request to the other processes, and pass their answers to `done` by index.

        The answer of a process that does not reply is empty. Only process 0 gets any answers.
        """


class _Question(msgspec.Struct):
    """A request that process 0 forwards; `role` is None for an anonymous client."""

    path: str
    role: str | None


class _Answer(msgspec.Struct):
    status: int
    body: bytes


class Machine:
    """Merges the responses of a machine's processes, or contributes this process's response."""

    def __init__(self, siblings: Siblings, roles: Roles) -> None:
        self._siblings = siblings
        self._roles = roles

    def widen(self, who: Principal, request: Request, respond: Respond) -> Respond:
        """Wrap `respond`, so that it merges in the responses of the machine's other processes."""
        if request.path not in (_METRICS, _READINESS):
            return respond
        merge = self._metrics if request.path == _METRICS else _readiness
        question = _Question(request.path, None if isinstance(who, Anyone) else who.name)

        def on_answers(own: Response, answers: dict[int, bytes]) -> None:
            respond(merge(own, {process: _decode(each) for process, each in answers.items()}))

        def on_response(own: Response) -> None:
            if own.status == 200:
                self._siblings.ask(msgspec.json.encode(question), partial(on_answers, own))
            else:
                respond(own)

        return on_response

    def answer(
        self,
        serve: Callable[[Request, Respond, Principal], None],
        line: bytes,
        done: Callable[[bytes], None],
    ) -> None:
        """Run a request that process 0 forwarded through `serve`, and pass `done` the result."""
        try:
            question = msgspec.json.decode(line, type=_Question)
        except msgspec.MsgspecError:
            done(b"")
            return
        role = question.role
        # The role has not reached this process yet.
        if role is not None and self._roles.get(role) is None:
            done(b"")
            return
        serve(
            Request("GET", question.path, {}, {}, b"", keep_alive=False),
            lambda got: done(msgspec.msgpack.encode(_Answer(got.status, got.body))),
            ANYONE if role is None else self._roles.principal(role),
        )

    def _metrics(self, own: Response, answers: dict[int, _Answer | None]) -> Response:
        texts = [_labelled(own.body, self._siblings.process)]
        for process, answer in answers.items():
            if answer is not None and answer.status == 200:
                texts.append(answer.body)
            else:
                texts.append(_labelled(_NOT_READY, process))
        return own._replace(body=_merged(texts))


def _decode(answer: bytes) -> _Answer | None:
    try:
        return msgspec.msgpack.decode(answer, type=_Answer)
    except msgspec.MsgspecError:  # The process is silent, or died in the middle of its answer.
        return None


def _readiness(own: Response, answers: dict[int, _Answer | None]) -> Response:
    for process, answer in answers.items():
        if answer is None:
            return failure(NotReady(f"process {process} does not answer"))
        if answer.status != 200:
            reason = msgspec.json.decode(answer.body)["message"]
            return failure(NotReady(f"process {process}: {reason}"))
    return own


def _labelled(text: bytes, process: int) -> bytes:
    """Add the label `process` to every sample of a text in Prometheus's format."""
    lines = []
    for line in BytesIO(text):  # `splitlines` would also split at a CR in a label's value.
        if line.startswith(b"#"):
            lines.append(line)
        elif b"{" in line:
            lines.append(line.replace(b"{", b'{process="%d",' % process, 1))
        else:
            lines.append(line.replace(b" ", b'{process="%d"} ' % process, 1))
    return b"".join(lines)


def _merged(texts: Iterable[bytes]) -> bytes:
    """Merge Prometheus texts, keeping each metric's samples together under one heading."""
    families: dict[bytes, list[bytes]] = {}
    for text in texts:
        family: list[bytes] = []
        is_new = False
        for line in BytesIO(text):
            if line.startswith(b"# HELP "):
                family = families.setdefault(line.split()[2], [])
                is_new = not family
            if is_new or not line.startswith(b"#"):
                family.append(line)
    return b"".join(line for family in families.values() for line in family)
