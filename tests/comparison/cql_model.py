"""What a table of CQL holds: cells and tombstones, of which the latest timestamp wins.

The table has the key `(p, c, d)`, the static column `s`, and the columns of `COLUMNS`.
"""

from collections import defaultdict
from itertools import count

COLUMNS = {"v": "int", "t": "text", "e": "set<int>", "m": "map<int, text>", "l": "list<int>"}
_NEVER = -1
_MARKER = "written by INSERT"
_list_places = count(1)


class Cells:
    """The cells of one row, by column and element; the value of a tombstone is None."""

    def __init__(self):
        self._cells = {}
        self._cleared = defaultdict(lambda: _NEVER)

    def put(self, column, element, value, timestamp):
        if timestamp >= self._cells.get((column, element), (_NEVER,))[0]:
            self._cells[column, element] = timestamp, value

    def mark(self, timestamp):
        self.put(_MARKER, None, True, timestamp)

    def clear(self, column, timestamp):
        self._cleared[column] = max(self._cleared[column], timestamp)

    def assign(self, column, value, timestamp):
        if column not in "eml":
            self.put(column, None, value, timestamp)
        else:
            self.clear(column, timestamp - 1)
            self.add(column, value or (), timestamp)

    def add(self, column, values, timestamp, is_front=False):
        place = next(_list_places) * (-1 if is_front else 1)
        for number, each in enumerate(values):
            element = (place, number) if column == "l" else each
            self.put(column, element, values[each] if column == "m" else each, timestamp)

    def live(self, column, deleted_at):
        """Return a column's live values by element."""
        hidden_to = max(deleted_at, self._cleared[column])
        found = {
            element: value
            for (name, element), (timestamp, value) in self._cells.items()
            if name == column and value is not None and timestamp > hidden_to
        }
        return dict(sorted(found.items()))

    def read(self, deleted_at):
        """Return the row's values by column, or None if it does not exist."""
        live = {column: self.live(column, deleted_at) for column in (*COLUMNS, _MARKER)}
        if not any(live.values()):
            return None
        return {
            "v": live["v"].get(None),
            "t": live["t"].get(None),
            "e": set(live["e"]) or None,
            "m": live["m"] or None,
            "l": list(live["l"].values()) or None,
        }


class Partition:
    def __init__(self):
        self.cells = defaultdict(Cells)  # By clustering key.
        self.static_cells = Cells()
        self._deletions = []  # The timestamp of each, and whether it covers a clustering key.
        self._deleted_at = _NEVER

    def delete(self, timestamp, covers=None):
        """Delete the rows that `covers` accepts, or else the whole partition."""
        if covers is None:
            self._deleted_at = max(self._deleted_at, timestamp)
        else:
            self._deletions.append((timestamp, covers))

    def deleted_at(self, key):
        return max([self._deleted_at, *(at for at, covers in self._deletions if covers(key))])

    @property
    def static(self):
        return self.static_cells.live("s", self._deleted_at).get(None)

    def row(self, key):
        return self.cells[key].read(self.deleted_at(key)) if key in self.cells else None

    def rows(self):
        """Return the rows that exist by clustering key, in no order."""
        return {key: row for key in self.cells if (row := self.row(key)) is not None}
