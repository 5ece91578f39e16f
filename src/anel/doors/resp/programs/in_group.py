"""Evaluates commands whose keys have several hash tags but belong to one Raft group.

This is the language RESP_ACROSS_TAGS, which runs at the group's leader. It is the language RESP
evaluated on `Partitions`: a row's suffix contains its key, and the key's hash tag gives the
partition.

Source: CORRECTNESS 19; decision 0071.
"""

from collections.abc import Mapping

from anel.data.clustering import decode_bytes
from anel.data.redis_rows import tag_of
from anel.doors.resp.layout import prefix_of_tag
from anel.doors.resp.programs import evaluator
from anel.doors.resp.programs.payload import OTHER_TAGS, Flag, with_flag
from anel.doors.resp.programs.scripts import RunScript
from anel.programs.partitions import REFUSED, Partitions
from anel.programs.program import Language, Moment, Outcome, Program


def program_in_group(table: bytes, key: bytes, payload: bytes, *, writes: bool) -> Program:
    """Return the program that evaluates a payload of RESP in the group that owns `key`."""
    prefix = prefix_of_tag(table, tag_of(key))
    return Program(
        Language.RESP_ACROSS_TAGS, prefix, (), with_flag(payload, Flag.ALL_TAGS), writes
    )


class KeyPartitions:
    """Maps a row's suffix to the store prefix of its partition, with a cache by key."""

    def __init__(self, table: bytes) -> None:
        self._table = table
        self._by_key: dict[bytes, bytes] = {}

    def __call__(self, suffix: bytes) -> bytes:
        encoded_key = suffix[: suffix.index(b"\0\0")]
        prefix = self._by_key.get(encoded_key)
        if prefix is None:
            tag = tag_of(decode_bytes(suffix, 1)[0])
            prefix = self._by_key[encoded_key] = prefix_of_tag(self._table, tag)
        return prefix


def evaluate(
    payload: bytes,
    rows: Mapping[bytes, bytes],
    moment: Moment,
    run_script: RunScript | None = None,
) -> Outcome:
    """Evaluate a program; see `evaluator.evaluate`."""
    assert isinstance(rows, Partitions)
    rows.prefix_of = prefix_of = KeyPartitions(rows.table)
    answer, records = evaluator.run_commands(payload, rows, moment, run_script)
    if answer == OTHER_TAGS:
        return Outcome(REFUSED)
    return Outcome(
        answer, tuple([(prefix_of(suffix) + suffix, value) for suffix, value in records])
    )
