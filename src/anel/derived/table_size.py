"""Estimates the number and the size of a table's partitions on this node, from a small sample.

Tokens are hashes, so the first partitions of a table are a random sample of it. The summary tells
how many records lie before the token at which the sample ends, without reading them.
"""

from collections.abc import Sequence
from typing import NamedTuple

from anel.data.mutation import prefix_of_key
from anel.data.token import leaf_end, leaf_of, leaf_start, token_of_key
from anel.limits import LEAVES
from anel.storage.store import Store
from anel.storage.summary import after

_PARTITIONS = 64  # A seek each: about 2 ms, and a standard error of an eighth.
_RECORDS = 4  # Of each partition.
_BYTES = 1 << 20  # Large rows end the sample early.


class TableSize(NamedTuple):
    """An estimate of a table's size on this node. Deleted rows count until they are purged."""

    records_by_leaf: Sequence[int]
    records_per_partition: float = 1.0
    partition_bytes: float = 0.0


def size_of(store: Store, table: bytes) -> TableSize:
    """Estimate a table's size on this node from its first partitions."""
    start, end = table, after(table)
    partitions = records = size_bytes = 0
    while True:
        with store.triage.only_reading():
            page = store.page(start, end, _RECORDS, _BYTES).records
        if not page or partitions == _PARTITIONS or size_bytes >= _BYTES:
            break
        prefix = prefix_of_key(page[0][0])
        sizes = [len(key) + len(value) for key, value in page if key.startswith(prefix)]
        partitions += 1
        records += len(sizes)
        size_bytes += sum(sizes)
        start = after(prefix)
    if not partitions:
        return TableSize(())
    counts = store.summary(table).records_between(0, LEAVES)
    passed: float = sum(counts)
    if page:
        token = token_of_key(page[0][0])
        leaf = leaf_of(token)
        share = (token - leaf_start(leaf)) / (leaf_end(leaf) - leaf_start(leaf))
        passed = sum(counts[:leaf]) + counts[leaf] * share
    per_partition = max(passed, records) / partitions
    return TableSize(counts, per_partition, per_partition * size_bytes / records)
