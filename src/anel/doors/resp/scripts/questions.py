"""Answers what scripts ask for: their text, INFO, PUBSUB, WAIT, idle times and PUBLISH's receivers.

A script runs at its keys' leader, which knows neither the client's node nor the ring's subscribers,
and which must not hold the keys while it waits for other nodes. So the script ends with its
questions, having changed nothing, and this node sends it again with the answers. It does the same
while the leader lists keys for a script.
"""

from collections.abc import Callable
from copy import copy
from functools import partial

import msgspec
from msgspec.structs import replace

from anel.coordinator.fanout import Done
from anel.doors.kit.ring import Ring, call, spawn
from anel.doors.resp.client import Client
from anel.doors.resp.declarations.command import Run
from anel.doors.resp.execution.flows import reply_of
from anel.doors.resp.programs.payload import (
    QUESTIONS,
    SCRIPT,
    STILL_LISTING,
    Payload,
    encode,
    read,
)
from anel.doors.resp.programs.script_runs import (
    DROPPED,
    IDLE_QUESTION,
    TEXT_QUESTION,
    Question,
    script_in,
    words_of,
)
from anel.doors.resp.protocol.failure import failure
from anel.doors.resp.pubsub.subscriptions import Kind
from anel.doors.resp.server.pubsub_commands import pubsub
from anel.doors.resp.server.server_info import info
from anel.doors.resp.server.tool_commands import wait, waitaof
from anel.errors import AnelError, InvalidRequest, Overloaded
from anel.flow import gather
from anel.limits import (
    ADMISSION_OVERDUE_MS,
    FANOUT_MAX,
    NS_PER_MS,
    RESP_SCRIPT_LISTING_MS,
    RESP_SCRIPT_PATTERNS_MAX,
    RESP_SCRIPT_QUESTION_ROUNDS_MAX,
)

_IDLE_TIMES_PER_TURN = 1_024  # A few milliseconds.
_LISTING_POLL_MS_MIN, _LISTING_POLL_MS_MAX = 5, 200  # Each poll runs the script once or twice.
_KINDS = {b"publish": Kind.CHANNEL, b"spublish": Kind.SHARD}
_COMMANDS: dict[bytes, Run] = {
    b"info": info,
    b"pubsub": pubsub,
    b"wait": wait,
    b"waitaof": waitaof,
}


def run_scripts(
    client: Client,
    submit: Callable[[bytes, Done], None],
    payload: bytes,
    done: Done,
) -> None:
    """Submit a payload, and resubmit it with answers while scripts in it have questions."""
    submit = partial(_submit_until_listed, client, submit)

    def on_result(result: bytes | AnelError) -> None:
        if isinstance(result, bytes) and result.startswith(QUESTIONS):
            spawn(partial(_run_with_answers, client, submit, payload, result), done)
        else:
            done(result)

    submit(_with_scripts(read(payload), text=None) if SCRIPT in payload else payload, on_result)


def _submit_until_listed(
    client: Client,
    submit: Callable[[bytes, Done], None],
    payload: bytes,
    done: Done,
) -> None:
    began_ns = client.backend.now_ns()

    def on_result(result: bytes | AnelError) -> None:
        if result != STILL_LISTING:
            done(result)
        else:
            spawn(partial(_await_listing, client, submit, payload, began_ns), done)

    submit(payload, on_result)


async def _await_listing(
    client: Client, submit: Callable[[bytes, Done], None], payload: bytes, began_ns: int
) -> bytes:
    backend, wait_ms = client.backend, _LISTING_POLL_MS_MIN
    while (waited_ms := (backend.now_ns() - began_ns) // NS_PER_MS) < RESP_SCRIPT_LISTING_MS:
        await Ring(backend).sleep(wait_ms)
        if waited_ms >= ADMISSION_OVERDUE_MS and not client.muted and client.has_left():
            return DROPPED
        result: bytes = await call(partial(submit, payload))
        if result != STILL_LISTING:
            return result
        wait_ms = min(2 * wait_ms, _LISTING_POLL_MS_MAX)
    raise Overloaded(
        f"the keys of database 0 could not be listed within {RESP_SCRIPT_LISTING_MS // 1000} s, "
        f"or by more than {RESP_SCRIPT_PATTERNS_MAX} patterns at once, and nothing was done: "
        "retry, or use another database"
    )


def _with_scripts(payload: Payload, **fields: object) -> bytes:
    """Encode a payload, with these fields replaced in each of its scripts."""
    commands = [
        words_of(replace(script_in(words), **fields)) if words[0] == SCRIPT else words
        for words in payload.commands
    ]
    return encode(payload._replace(commands=commands))


async def _run_with_answers(
    client: Client, submit: Callable[[bytes, Done], None], payload: bytes, result: bytes
) -> bytes:
    decoded = read(payload)
    scripts = sum(words[0] == SCRIPT for words in decoded.commands)
    answers: dict[Question, bytes] = {}
    texts: dict[str, None] = {"text": None}
    for rounds_left in reversed(range(RESP_SCRIPT_QUESTION_ROUNDS_MAX + scripts)):
        questions = msgspec.msgpack.decode(result[len(QUESTIONS) :], type=list[Question])
        if questions == [TEXT_QUESTION]:
            texts = {}
        else:
            answers |= await answer_all(client, questions)
        # A script that picks keys at random asks about others in each run. It gets 0 in the end.
        again = _with_scripts(
            decoded, answers=answers, asks_idle_times=rounds_left > 0, **texts
        )
        result = await call(partial(submit, again))
        if not result.startswith(QUESTIONS):
            return result
    raise InvalidRequest("the script sends different server commands each time it runs")


async def answer_all(client: Client, questions: list[Question]) -> dict[Question, bytes]:
    others = [each for each in questions if each[0] != IDLE_QUESTION]
    asks = [partial(_answer, client, question) for question in others]
    replies = await gather(client.backend, asks, at_most=FANOUT_MAX)
    answers = dict(zip(others, replies, strict=True))
    if keys := [each[1] for each in questions if each[0] == IDLE_QUESTION]:
        answers |= await _idle_times(client, keys)
    return answers


async def _idle_times(client: Client, keys: list[bytes]) -> dict[Question, bytes]:
    inquiry = await client.door.uses.inquire(client.database.number, keys)
    answers: dict[Question, bytes] = {}
    for at, key in enumerate(keys):
        answers[IDLE_QUESTION, key] = inquiry.idleness(at).encode()
        if len(answers) % _IDLE_TIMES_PER_TURN == 0:
            await Ring(client.backend).let_others_run()
    return answers


async def _answer(client: Client, question: Question) -> bytes:
    if (kind := _KINDS.get(question[0])) is not None:
        counts = await client.door.calls.answers("receivers", kind, question[1])
        return b":%d\r\n" % sum(counts.values())
    asker = copy(client)
    asker.protocol = 2  # Scripts use RESP2, whatever the connection uses.
    try:
        return await reply_of(_COMMANDS[question[0]](asker, list(question)))
    except AnelError as reason:
        return failure(reason)
