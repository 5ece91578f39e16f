"""The rows of one partition that a program reads, as an acceptor has them."""

from collections.abc import Collection

from anel.data.mutation import STATIC
from anel.errors import InvalidRequest
from anel.limits import PAXOS_ROWS_BYTES_MAX, TOMBSTONES_SCANNED_MAX
from anel.storage.store import Record, Store


def too_large() -> InvalidRequest:
    """Return why a program that reads too much of a partition is refused."""
    return InvalidRequest(
        f"one request may read at most {PAXOS_ROWS_BYTES_MAX} bytes and "
        f"{TOMBSTONES_SCANNED_MAX} tombstones of a partition: select fewer rows at once"
    )


def records_in(store: Store, prefix: bytes, suffixes: Collection[bytes]) -> list[Record]:
    """Read rows of a partition, and the tombstones over them.

    Raises:
        InvalidRequest: They are too large, or the tombstones too many.
    """
    records: list[Record] = []
    if store.has_tombstones(prefix[:16]) and suffixes:
        page = store.page(prefix, prefix + STATIC, TOMBSTONES_SCANNED_MAX, PAXOS_ROWS_BYTES_MAX)
        if page.more:
            raise too_large()
        records = [(key[len(prefix) :], value) for key, value in page.records]
    size = 0
    for suffix in suffixes:
        value = store.get(prefix + suffix)
        if value is not None:
            records.append((suffix, value))
            size += len(value)
            if size > PAXOS_ROWS_BYTES_MAX:
                raise too_large()
    return records
