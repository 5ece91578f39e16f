"""A restore of one thing fetches little, and a target's bad chunk leaves the rest to a salvage."""

import re
import shlex
import tempfile
from contextlib import closing, nullcontext
from pathlib import Path
from random import Random

import pytest

from anel.backup.reading.backup_set import BackupSet
from anel.backup.reading.selection import Keys, selected
from anel.backup.targets.entries import Entry
from anel.backup.targets.fetching import local_backup
from anel.backup.targets.repository import Repository
from anel.backup.targets.target import FolderTarget
from anel.cli.backup.backup import backup
from anel.data.mutation import one_row
from anel.data.schema.built_in import redis_schema
from anel.data.schema.schema import REDIS_TABLE_ID, encode
from anel.doors.kit.backups.objects import Wanted
from anel.doors.resp.databases import DATABASES
from anel.doors.resp.layout import string_row
from anel.errors import CommandFailed, CorruptData
from tests.kit.systems import defers_tables
from tests.kit.targets import chunk, name_of
from tests.unit.backup.test_backup_set import PLAIN, prefix, put, schema
from tests.unit.backup.test_salvage import ROWS, Node, fresh, read

CHUNK_BYTES = 16 << 10


def send(node, top):
    """Back a node up into `top`/target, in small chunks, and return those chunks."""
    backup(str(node.home), None, str(folder := top / "backup"), as_json=True)
    files, chunks = {}, {}
    for path in filter(Path.is_file, folder.rglob("[!.]*")):
        data = path.read_bytes()
        pieces = [data[at : at + CHUNK_BYTES] for at in range(0, len(data), CHUNK_BYTES)]
        files[path.relative_to(folder).as_posix()] = list(map(chunk, pieces))
        chunks |= {chunk(each): each for each in pieces}
    entry = Entry("1", "1", "0.8.0", "c", "ring", 1, files)
    Repository(FolderTarget(top / "target")).add(entry, lambda piece: chunks[piece.chunk])
    return list(chunks.values())


@pytest.mark.parametrize("size_bytes", [1_000, 100_000])
@defers_tables
def test_one_key_or_row_costs_few_chunks_beside_much_other_data(
    tmp_path, monkeypatch, size_bytes
):
    node, draw, fetched = Node(tmp_path), Random(0), []
    values = {b"%d" % at: draw.randbytes(size_bytes) for at in range(2_000_000 // size_bytes)}
    node.write(
        *(
            one_row(10, *DATABASES[1].place(REDIS_TABLE_ID, key), string_row(value, 10))
            for key, value in (values | {b"k5": ROWS[b"k5"]}).items()
        ),
        *(put(PLAIN, *each, 10) for each in values.items()),
        metas=[(b"schema", encode(schema().merge(redis_schema(1))))],
    )
    chunks, read_chunk = send(node, tmp_path), Repository.read_chunk
    monkeypatch.setattr(
        Repository, "read_chunk", lambda *given: fetched.append(given) or read_chunk(*given)
    )
    with (
        local_backup(str(tmp_path / "target"), on_demand=True) as local,
        closing(BackupSet(local.folder, local.fetch)) as found,
    ):
        for wanted in (Keys(("k5",), (), 1), Wanted("table", "shop.plain", keys=("0x6b35",))):
            source = selected(found, wanted, 0)
            ((_, raw),) = source.records(*source.tables())
            assert ROWS[b"k5"] in raw
        assert len(fetched) < len(chunks) / 8
        assert len(list(found.records(PLAIN))) == len(ROWS) + len(values)


@pytest.mark.parametrize("place", ["table", "log"])
def test_a_bad_chunk_is_refused_with_a_command_that_saves_the_rest(
    tmp_path, monkeypatch, place
):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    node = Node(tmp_path)
    node.crash_after(put(PLAIN, b"new", fresh(0), 20))
    marks = [fresh(0)] if place == "log" else ROWS.values()
    bad = next(it for it in send(node, tmp_path) if any(mark[50:80] in it for mark in marks))
    (tmp_path / "target" / name_of(bad)).write_bytes(b"rotten")
    with (
        pytest.raises(CommandFailed) as refusal,
        local_backup(str(tmp_path / "target"), is_partial=place == "log"),
    ):
        pass
    assert ("--partial" in refusal.value.text) == (place == "table")
    (kept,) = map(
        Path, shlex.split(re.search("salvage --from (.+) --to", refusal.value.text)[1])
    )
    assert node.salvage(source=kept, to=tmp_path / "saved", accept_older=True)["losses"]
    rows = read(tmp_path / "saved")[0]
    assert rows.items() < (ROWS | {b"new": fresh(0)}).items()
    assert len(rows) > 200


@pytest.mark.parametrize("members", [1, 3])
@pytest.mark.parametrize("way", ["on_demand", "is_partial"])
@defers_tables
def test_a_bad_chunk_of_a_table_fails_a_read_only_without_other_copies(tmp_path, members, way):
    for number in range(members):
        chunks = send(Node(tmp_path, number, members), tmp_path)
    first = ROWS[min(ROWS, key=lambda key: prefix(PLAIN, key))]
    (tmp_path / "target" / name_of(next(it for it in chunks if first[50:80] in it))).unlink()
    with (
        local_backup(str(tmp_path / "target"), **{way: True}) as local,
        closing(BackupSet(local.folder, local.fetch)) as found,
        pytest.raises(CorruptData) if members == 1 else nullcontext(),
    ):
        assert len(list(found.records(PLAIN))) == len(ROWS)
        assert found.passed_over
