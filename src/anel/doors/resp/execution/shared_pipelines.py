"""Merges MULTI pipelines that share a busy hash tag into one transaction.

::

    MULTI INCR hits, SET a 1 EXEC    hits is idle: a transaction of its own
    MULTI INCR hits, SET b 1 EXEC    these arrive meanwhile, and run as one transaction,
    MULTI INCR hits, SET c 1 EXEC    in which each tag has their commands in this order

A lock serves one transaction at a time, so without merging a shared counter could not keep up
with many clients. The queueing is done by `anel.doors.kit.key_batcher`.

Source: CORRECTNESS 19; docs/design/redis-commands.md#keys-of-several-hash-tags.
"""

from collections.abc import Callable, Sequence
from itertools import islice

from anel.doors.kit.key_batcher import BatchDone, Request
from anel.doors.resp.client import Client, SharedPipeline
from anel.doors.resp.execution.submitting import TagProgram, run_together
from anel.doors.resp.layout import prefix_of_tag
from anel.doors.resp.plan import Part
from anel.doors.resp.programs.payload import DONE, framed, replies_of, transaction
from anel.errors import AnelError, InvalidRequest

_TAG_BYTES = 2_048  # Counted for each tag, so that a batch has at most 512 of them.


def share_pipeline(
    client: Client,
    parts: dict[bytes, list[Part]],
    done: Callable[[list[bytes] | AnelError], None],
) -> bool:
    """Queue a writing pipeline for merging, if other transactions wait for one of its tags.

    Returns:
        Whether it was queued. If so, `done` gets one answer for each hash tag in `parts`.
    """
    queues, turns = client.door.pipelines.queues, client.backend.transactions.turns

    def crowd(tag: bytes) -> tuple[bool, int]:
        prefix = prefix_of_tag(client.table.id, tag)
        return (client.protocol, tag) in queues, turns.waiting_for(prefix)

    busiest = max(parts, key=crowd)
    if not any(crowd(busiest)):
        return False
    size = sum(len(word) for some in parts.values() for part in some for word in part.words)

    def take(result: bytes | AnelError) -> None:
        done(result if isinstance(result, AnelError) else replies_of(result) or [])

    request = Request((client, parts), size + len(parts) * _TAG_BYTES, take)
    client.door.pipelines.submit((client.protocol, busiest), request, _execute)
    return True


def _execute(
    key: tuple[int, bytes], pipelines: Sequence[SharedPipeline], done: BatchDone
) -> None:
    by_tag: dict[bytes, list[Part]] = {}
    for _, parts in pipelines:
        for tag, some in parts.items():
            by_tag.setdefault(tag, []).extend(some)
    protocol = key[0]
    programs = [
        TagProgram(
            tag,
            list(dict.fromkeys(name for part in some for name in part.keys)),
            transaction([part.words for part in some], (), protocol=protocol, is_read=False),
            writes=True,
        )
        for tag, some in by_tag.items()
    ]

    def ended(answers: list[bytes] | AnelError) -> None:
        if isinstance(answers, AnelError):
            done(answers)
        elif all(map(is_done, answers)):
            replies = {
                tag: iter(replies_of(answer) or ())
                for tag, answer in zip(by_tag, answers, strict=True)
            }
            done(
                [
                    framed(
                        framed(islice(replies[tag], len(some))) for tag, some in parts.items()
                    )
                    for _, parts in pipelines
                ]
            )
        elif len(pipelines) == 1:
            done([framed(answers)])
        else:  # The batcher tries them one by one.
            done(InvalidRequest("the replies of these pipelines are too large together"))

    first, *others = (client for client, _ in pipelines)
    run_together(first, programs, is_done, ended, others=others)


def is_done(answer: bytes) -> bool:
    """Return whether a tag's answer says that its commands ran."""
    return answer.startswith(DONE)
