"""What Raft groups agreed on that no copy of a backup has in its rows yet.

An acknowledged entry is in the logs of a majority, and in the leader's rows; the others bring it
into theirs with the next beat. Of a majority's logs the one that ends latest has all that was
chosen, as the next leader's would: its entries are taken in. A minority's may be of a group that
has ended.

Source: Ongaro and Ousterhout (2014), section 5.4.1; CORRECTNESS 8.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import msgspec

from anel.data.mutation import stamp_of_record, suffix_in
from anel.raft.groups import RECORD
from anel.raft.log import GROUP, state_in
from anel.raft.messages import ENTRY, items_in, step_in
from anel.raft.ranges.ownership import Group, Open
from anel.storage.store import Record
from anel.storage.store_copy import StoreCopy

_ID = slice(len(GROUP), len(GROUP) + 8)


class LateRow(NamedTuple):
    """A row that a group's log alone has."""

    stamp: int
    key: bytes
    value: bytes


def late_rows(stores: Sequence[StoreCopy]) -> list[LateRow]:
    """Read the logs of all groups of which a backup has a majority."""
    best: dict[bytes, tuple[tuple[int, int], list[bytes]]] = {}
    logs: dict[bytes, int] = {}
    majorities: dict[bytes, int] = {}
    for store in stores:
        for name, record in store.metas(RECORD):
            group = msgspec.msgpack.decode(record, type=Group)
            majorities[name[len(RECORD) :]] = group.majority
        kept: dict[bytes, list[Record]] = {}
        for name, value in store.metas(GROUP):
            kept.setdefault(name[_ID], []).append((name[_ID.stop :], value))
        for id_, states in kept.items():
            logs[id_] = logs.get(id_, 0) + 1
            found = _end_and_entries(states)
            if id_ not in best or found[0] > best[id_][0]:
                best[id_] = found
    return [
        row
        for id_, (_, entries) in best.items()
        if logs[id_] >= majorities.get(id_, len(stores) + 1)
        for row in _rows(entries)
    ]


def _end_and_entries(states: list[Record]) -> tuple[tuple[int, int], list[bytes]]:
    """Return the term and index of a log's last entry, and the entries not in its rows."""
    applied, cut, cut_term = state_in(dict(states).get(b"s"))[:3]
    entries = [
        (int.from_bytes(name[1:], "big"), value) for name, value in states if name[:1] == b"e"
    ]
    end = (ENTRY.unpack_from(entries[-1][1])[0], entries[-1][0]) if entries else (cut_term, cut)
    return end, [entry for index, entry in entries if index > applied]


def _rows(entries: Iterable[bytes]) -> list[LateRow]:
    rows = []
    for entry in entries:
        step = step_in(entry)
        if isinstance(step, Open):
            rows += [
                LateRow(stamp_of_record(suffix_in(key), value), key, value)
                for key, value in step.chosen or ()
            ]
        elif step is None:
            stamp = ENTRY.unpack_from(entry)[1]
            rows += [
                LateRow(stamp, prefix + suffix, value)
                for _, _, prefix, records in items_in(entry)
                for suffix, value in records
            ]
    return rows
