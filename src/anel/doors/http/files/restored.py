"""Files as objects of a backup (`anel.doors.kit.backups.objects`)."""

from collections.abc import Iterator

from anel.data.schema.schema import FILES
from anel.doors.kit.backups.objects import Kind, Reader, Row, Small, Wanted
from anel.files.rows import LISTS, NAMES, ONLY_ROW, PARTS, read_file

_NAMES = f"{FILES}.{NAMES}"


def _find(reader: Reader, _: Wanted | None) -> Iterator[Small]:
    for path in reader.keys(_NAMES):
        for _suffix, raw in reader.rows(_NAMES, path):
            if file := read_file(raw, reader.now_ms):
                root = Row(_NAMES, path, ONLY_ROW, raw)
                name = path.decode(errors="replace")
                yield Small(name, [root], versions=[file.version], size_bytes=file.size)


FILE = Kind("file", (_NAMES, f"{FILES}.{LISTS}", f"{FILES}.{PARTS}"), _find)
