"""Scripts on one hash tag run in batches, as commands on one key do (`execution.batching`).

The scripts of a batch run in order, each on the effects of those before it, and commit together.
The leader may end a batch early, and the rest then begin the next one. So a script that is slow,
fails, asks the server something or needs other partitions does so by itself.

Scripts on several tags share one lane whatever their keys, so the other connections leave it while
a slow script keeps it busy.
"""

from collections.abc import Sequence
from functools import partial

from anel.coordinator.fanout import Done
from anel.doors.kit.key_batcher import BatchDone, Request
from anel.doors.resp.client import BatchedScript, Client, Lane
from anel.doors.resp.execution.batching import answer_one, batch_replies
from anel.doors.resp.execution.submitting import run_program
from anel.doors.resp.plan import ACROSS_TAGS, Part
from anel.doors.resp.programs.payload import Kind, Payload, encode, one_command
from anel.doors.resp.scripts.questions import run_scripts
from anel.limits import KEY_BATCH_BYTES_MAX, PROGRAM_SHARING_MS, RESP_PROGRAM_KEYS_MAX

_KEY_BYTES = KEY_BATCH_BYTES_MAX // RESP_PROGRAM_KEYS_MAX  # So a batch's keys fit one program.


def lane_of(client: Client, keys: Sequence[bytes]) -> Lane | None:
    """Return the lane of a script on these keys, or None if the ring cannot run batches."""
    if not client.backend.uses_raft:
        return None
    tags = map(client.database.tag_of, keys or (b"",))
    first = next(tags)
    if all(tag == first for tag in tags):
        place = first, b""
    elif client.backend.transactions.share_a_group(client.table.id, None):
        place = ACROSS_TAGS, b""  # The leader runs all such scripts one at a time.
    else:
        place = ACROSS_TAGS, first
    rights = b"" if client.guard is None else client.guard.rights
    return Lane(client.database.number, client.protocol, rights, *place)


def submit_script(client: Client, lane: Lane | None, part: Part, done: Done) -> None:
    """Run a script after all that were submitted to its lane before, or at once if it has none."""
    if lane is None:
        payload = one_command(part.words, protocol=client.protocol, is_read=False)
        submit = partial(run_program, client, part.tag, part.keys, writes=True, is_open=True)
        run_scripts(client, submit, payload, done)
        return
    size_bytes = sum(map(len, part.words)) + _KEY_BYTES * len(part.keys)
    request, batcher = Request((client, part), size_bytes, done), client.door.script_batcher
    if lane.tag == ACROSS_TAGS:
        later = partial(client.backend.set_timer, PROGRAM_SHARING_MS)
        batcher.submit_or_pass(lane, request, _execute, partial(_own_lane, lane), later)
    else:
        batcher.submit(lane, request, _execute)


def _own_lane(lane: Lane, script: BatchedScript) -> Lane:
    return lane._replace(connection=script[0].id)


def _execute(lane: Lane, scripts: Sequence[BatchedScript], done: BatchDone) -> None:
    client, first = scripts[0]
    if len(scripts) == 1:
        submit_script(client, None, first, partial(answer_one, done))
        return
    keys = list(dict.fromkeys([key for _, part in scripts for key in part.keys]))
    is_shared = any(other is not client for other, _ in scripts)
    submit = partial(
        run_program, client, first.tag, keys, writes=True, is_open=True, is_shared=is_shared
    )
    payload = Payload(Kind.BATCH, lane.protocol, False, (), [part.words for _, part in scripts])
    run_scripts(client, submit, encode(payload), lambda answer: done(batch_replies(answer)))
