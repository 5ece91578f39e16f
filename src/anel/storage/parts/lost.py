"""The record of a store's lost parts, which lies on disk and may have any size.

Memory holds only a count for each table, and a bit for each file.

Source: CORRECTNESS 35.
"""

from collections import Counter
from collections.abc import Iterator, Mapping

from anel.data.mutation import TABLE_SIZE
from anel.storage.key_spaces import KeySpaces
from anel.storage.parts.folder import SHARD_FILES
from anel.storage.parts.states import LOST_STATE
from anel.storage.parts.stubs import file_of
from anel.storage.store import Record
from anel.storage.summary import after

_PAGE_RECORDS = 256  # About 0.3 ms.


class LostRecord(Mapping[bytes, bytes]):
    """The stubs of the lost parts, by key. `PartFiles` writes the states, and reports that here.

    Attributes:
        tables: How many parts each table has lost, if any.
        shards: The numbers of their files, as a set of bits for each shard.
    """

    def __init__(self, store: KeySpaces) -> None:
        self._store = store
        self.tables = Counter[bytes]()
        self.shards = Counter[int]()

    def load(self) -> None:
        for page in self.pages():
            for key, stub in page:
                self.note_added(key, stub)

    def note_added(self, key: bytes, stub: bytes) -> None:
        shard, bit = divmod(file_of(stub).number, SHARD_FILES)
        self.tables[key[:TABLE_SIZE]] += 1
        self.shards[shard] |= 1 << bit

    def note_removed(self, key: bytes, stub: bytes) -> None:
        shard, bit = divmod(file_of(stub).number, SHARD_FILES)
        self.tables -= Counter({key[:TABLE_SIZE]: 1})
        self.shards[shard] &= ~(1 << bit)
        if not self.shards[shard]:
            del self.shards[shard]

    def has_file(self, number: int) -> bool:
        shard, bit = divmod(number, SHARD_FILES)
        return bool(self.shards[shard] >> bit & 1)

    def pages(self, prefix: bytes = b"") -> Iterator[list[Record]]:
        """Yield the keys with some prefix and their stubs. Each page is read when it is asked for."""
        start, end = LOST_STATE + prefix, after(LOST_STATE + prefix)
        while states := self._store.states(start, end, _PAGE_RECORDS):
            yield [(name[1:], stub) for name, stub in states]
            start = states[-1][0] + b"\0"

    def __len__(self) -> int:
        return self.tables.total()

    def __iter__(self) -> Iterator[bytes]:
        return (key for page in self.pages() for key, _ in page)

    def __contains__(self, key: object) -> bool:
        return bool(self.tables) and super().__contains__(key)  # Every read of a row asks this.

    def __getitem__(self, key: bytes) -> bytes:
        if key[:TABLE_SIZE] in self.tables and (
            stub := self._store.read_state(LOST_STATE + key)
        ):
            return stub
        raise KeyError(key)
