"""A scan around damage yields no outdated value, and its holes cover all that it misses."""

import itertools
import shutil
from contextlib import closing
from random import Random

import pytest

from anel.storage.damaged.family import DamagedFamily
from anel.storage.damaged.views import RECORDS, Views
from anel.storage.opening import release
from anel.storage.rocks_options import (
    STATES_FAMILY,
    TO_LAST_WHOLE,
    Compactions,
    open_database,
    write_options,
)
from anel.storage.sync_marker import SyncMarker, read_mark
from tests.kit.systems import crash_image
from tests.process.kit.evidence import by_length

UNNAMED = 1_001  # This case damages the name of a property, and RocksDB does not say where.


@pytest.fixture(scope="module")
def aged(tmp_path_factory):
    """The image of a crash with several tables at two levels, blobs, and several commit logs."""
    top, draw, truth = tmp_path_factory.mktemp("aged"), Random(0), {}
    (live := top / "live").mkdir()
    write_options(top / "options", TO_LAST_WHOLE, compactions=Compactions.PAUSED)
    database = open_database(live / "db", top / "options", None, create=True)
    database.set_options({"target_file_size_base": "100000"})
    states = database.get_column_family(STATES_FAMILY)
    for round_, count in enumerate((3_000, 2_000, 300, 300, 50, 50)):
        for _ in range(count):
            key = draw.randrange(5_000).to_bytes(2) + draw.choice((b"", b"\xff" * 3))
            truth[key] = draw.randbytes(70_000 if draw.random() < 0.001 else 100)
            database.put(key, truth[key])
            if draw.random() < 0.1:
                del truth[key], database[key]
        start, end = bytes((round_ * 3, 10)), bytes((round_ * 3, 90))
        database.delete_range(start, end)
        truth = {key: value for key, value in truth.items() if not start <= key < end}
        states.put(b"round", b"%d" % round_)
        if round_ < 5:
            (database if round_ < 4 else states).flush()
        if round_ == 1:
            database.compact_range(None, None)
    with closing(SyncMarker(live / "synced", live / "db", database, lambda: 0)) as marker:
        marker.sync()
    image = crash_image(live, top / "image")
    release(states)
    release(database)
    assert len(list(image.glob("db/*.log"))) > 1
    return image, truth


@pytest.mark.parametrize("seed", [*range(by_length(16, 600)), UNNAMED])
def test_what_is_read_is_current_and_what_is_not_is_in_a_hole(aged, tmp_path, seed):
    draw, truth = Random(seed), aged[1]
    live = shutil.copytree(aged[0], tmp_path / "live")
    files = sorted(live.glob(f"db/*.{('sst', 'sst', 'blob', 'log')[seed % 4]}"))
    for file in draw.sample(files, 3 if seed % 4 == 0 else 1):
        data = bytearray(file.read_bytes())
        at = draw.randrange(draw.choice((0, max(0, len(data) - 2_000))), len(data))
        if seed == UNNAMED:
            file.write_bytes(data.replace(b"data.size", b"zata.size"))
            break
        data[at] ^= draw.randrange(1, 256)
        file.unlink()
        if draw.random() < 0.85:
            file.write_bytes(data[: at if draw.random() < 0.15 else None])
    with closing(Views(live, tmp_path / "scratch", None)) as views:
        family = DamagedFamily(views, RECORDS)
        found = {key: value for key, value in family.scan() if not family.is_doubtful(key)}
        assert not views.behind or files[0].suffix == ".log"
        if not views.behind:
            assert found.items() <= truth.items()
            assert all(key in family.holes for key in truth.keys() - found.keys())
    shutil.rmtree(live)


@pytest.mark.parametrize("failing", range(3))
def test_a_commit_log_that_is_once_read_short_costs_no_view_a_change(
    aged, tmp_path, monkeypatch, failing
):
    """RocksDB takes a failed read for the log's end, so a short file stands in for one."""
    opening, numbers = Views._open_once, itertools.count()

    def open_once(views):
        log = max(tmp_path.glob("scratch/*.log"))
        whole = log.read_bytes()
        log.write_bytes(whole[: len(whole) // 2 if next(numbers) == failing else None])
        view = opening(views)
        log.write_bytes(whole)
        return view

    monkeypatch.setattr(Views, "_open_once", open_once)
    with closing(Views(aged[0], tmp_path / "scratch", None)) as views:
        assert not views.behind
        assert dict(views.family(RECORDS).items()) == aged[1]
        partial = views.family(RECORDS, without=(min(views.tables),))
        assert partial.latest_sequence_number() == read_mark(aged[0] / "synced").sequence
