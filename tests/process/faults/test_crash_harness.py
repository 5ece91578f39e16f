"""The store on RocksDB through kill -9, power loss and damage: no acknowledged row is lost.

After a kill or a power loss (tests.process.kit.power_loss) the store opens and serves every
acknowledged row. After damage it does so too, or it reports the damage.

A thousand power losses in a minute, and 600 cases of damage, half of them after a power loss::

    ANEL_LONG=1 make process ARGS="-k a_power_loss_takes"
    ANEL_LONG=1 make process ARGS="-k damage_is_reported"

Source: CORRECTNESS 25.
"""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import NamedTuple

import pytest

from anel.data import row
from anel.errors import CorruptData
from anel.storage import opening, rocks, rocks_options
from anel.storage.rocks import RocksStore
from anel.storage.sync_marker import Mark, read_mark
from anel.storage.syncer import ImmediateSyncer
from tests.process.kit import crash_writer
from tests.process.kit.crash_writer import TABLE
from tests.process.kit.evidence import by_length
from tests.process.kit.power_loss import lose_power
from tests.process.kit.waiting import TIMEOUT_MS

KILLS = by_length(6, 50)
LOSSES, DAMAGES = by_length(5, 20), by_length(2, 4)  # Of power, after each kill.
END = b"U" + bytes(15)
MEMORY = Path("/dev/shm")
MEMORY_BYTES = 1 << 30
type Harm = Callable[[Path, dict[str, int], Random], None]


@pytest.fixture
def home(tmp_path: Path) -> Iterator[Path]:
    if not MEMORY.is_dir() or shutil.disk_usage(MEMORY).free < MEMORY_BYTES:
        yield tmp_path
        return
    with TemporaryDirectory(prefix="anel-", dir=MEMORY) as folder:
        yield Path(folder)


class Promises(NamedTuple):
    """What a writer's log says.

    Attributes:
        synced: Bytes of each commit log that a sync covered for certain.
        marked: Bytes within which all lies that the store's sync marker calls synced.
    """

    written: set[int]
    acked: set[int]
    synced: dict[str, int]
    marked: dict[str, int]
    refused: list[str]


def promises(home: Path) -> Promises:
    """Read a writer's log; its last line may be torn."""
    found = Promises(set(), set(), {}, {}, [])
    syncs = 0
    for line in (home / "log").read_text().splitlines(keepends=True):
        if line.endswith("\n"):
            kind, _, rest = line.strip().partition(" ")
            if kind == "F":
                found.refused.append(rest)
            elif kind == "S":
                syncs += 1
                for part in rest.split():
                    name, _, sizes = part.partition("=")
                    found.synced[name], found.marked[name] = map(int, sizes.split(":"))
            else:
                (found.acked if kind == "A" else found.written).add(int(rest))
    mark = read_mark(home / "store/live/synced")
    if mark is not None and mark.number > 1 + syncs:  # Opening a store makes the first.
        # The kill fell between the last sync's mark and its S.
        logs = (home / "store/live/db").glob("*.log")
        found.marked.update({log.name: log.stat().st_size for log in logs})
    return found


def kill_one(home: Path, mode: str, random: Random) -> Promises:
    """Let a writer run for a while, kill it with -9, and tell what it had promised."""
    log = home / "log"
    # Of 20,000 some fill a memtable; larger than 65,536 they lie in files of their own.
    value_bytes = random.choice([100, 4_000, 20_000, 70_000])
    arguments = [str(home / "store"), str(log), mode, str(random.getrandbits(32))]
    writer = subprocess.Popen(
        [sys.executable, crash_writer.__file__, *arguments, str(value_bytes), "1000000"]
    )
    enough = random.randint(20, min(900, 5_000_000 // value_bytes))
    deadline = time.monotonic() + 20
    acked = 0  # On a busy machine the writer may take as long to start.
    try:
        while acked < enough and (time.monotonic() < deadline or not acked):
            assert writer.poll() is None, "the writer ended by itself"
            time.sleep(0.002)
            acked = log.read_bytes().count(b"\nA ") if log.exists() else 0
        time.sleep(random.random() * crash_writer.SYNC_S)
    finally:
        writer.kill()
        writer.wait()
    return promises(home)


def cut_a_log(store: Path, _: dict[str, int], random: Random) -> None:
    log = random.choice(sorted((store / "live/db").glob("*.log")))
    os.truncate(log, random.randint(0, log.stat().st_size))


def flip_a_bit(store: Path, _: dict[str, int], random: Random) -> None:
    file = random.choice(_files(store))
    data = bytearray(file.read_bytes())
    if data:
        data[random.randrange(len(data))] ^= 1 << random.randrange(8)
        file.write_bytes(data)


def remove_a_file(store: Path, _: dict[str, int], random: Random) -> None:
    random.choice(_files(store)).unlink()


def after_power_loss(harm: Harm) -> Harm:
    def both(store: Path, synced: dict[str, int], random: Random) -> None:
        marker = (store / "live/synced").read_bytes()
        lose_power(store, synced, random)
        (store / "live/synced").write_bytes(marker)  # Two of its parts never fail at once.
        harm(store, synced, random)

    return both


def do_nothing(store: Path, synced: dict[str, int], random: Random) -> None:
    pass


def _files(store: Path) -> list[Path]:
    return sorted(file for file in (store / "live").rglob("*") if file.is_file())


def open_store(path: Path) -> RocksStore:
    return RocksStore.open(
        path, syncer=ImmediateSyncer(), now_ns=time.monotonic_ns, fatal=crash_writer.die
    )


def numbers_in(store: RocksStore) -> set[int]:
    """List the rows of a store, having looked that each holds its own value."""
    numbers = set()
    for key, value in store.page(TABLE, END, 1 << 30, 1 << 40).records:
        number = int(key[26 + 4 : 26 + key[25]])
        (entry,) = row.decode(value)
        assert entry.value.startswith(b"%d:" % number)
        numbers.add(number)
    return numbers


def damage_of(store: RocksStore, acked: set[int]) -> str:
    """Return the damage that a store reports; if none, it must hold every acknowledged row."""
    if store.recovering:
        assert store.damage
        return store.damage
    try:
        found = numbers_in(store)
    except CorruptData:
        assert store.found_corrupt
        return store.damage
    missing = sorted(acked - found)
    assert not missing, f"{len(missing)} acknowledged rows are gone, first {missing[0]}"
    assert found == set(range(len(found))), "a row is there without one before it"
    return ""


def check(
    home: Path,
    harm: Harm,
    random: Random,
    promised: Promises,
) -> str:
    """Harm a copy of what the kill left and check what opens; return the damage it reports."""
    copy = shutil.copytree(home / "store", home / "copy")
    harm(copy, promised.synced, random)
    store = open_store(copy)
    try:
        return damage_of(store, promised.acked)
    finally:
        store.close()
        shutil.rmtree(copy)


@pytest.mark.parametrize("seed", range(KILLS))
def test_a_power_loss_takes_no_acknowledged_row_and_no_store(home: Path, seed: int) -> None:
    random = Random(seed)
    promised = kill_one(home, "honest", random)
    assert check(home, do_nothing, random, promised) == ""
    beyond_the_mark = promised._replace(synced=promised.marked)
    for _ in range(LOSSES):
        assert check(home, lose_power, random, beyond_the_mark) == ""


@pytest.mark.parametrize("seed", range(KILLS))
def test_a_power_loss_takes_no_acknowledged_entry_of_a_group(home: Path, seed: int) -> None:
    random = Random(seed)
    promised = kill_one(home, "group", random)
    for harm in (do_nothing, *[lose_power] * LOSSES):
        copy = shutil.copytree(home / "store", home / "copy")
        harm(copy, promised.marked, random)
        store = open_store(copy)
        assert not store.damage
        journal, log = crash_writer.open_group(store)
        rows = numbers_in(store)
        assert rows == set(range(log.applied)), "an entry is in the rows by half"
        log.apply(log.last, lambda _: 0, lambda *_: False)
        journal.write()
        assert damage_of(store, promised.acked) == ""
        store.close()
        shutil.rmtree(copy)


@pytest.mark.parametrize("seed", range(KILLS))
def test_damage_is_reported_or_takes_no_acknowledged_row(home: Path, seed: int) -> None:
    random = Random(seed)
    promised = kill_one(home, "honest", random)
    beyond_the_mark = promised._replace(synced=promised.marked)
    for harm in (cut_a_log, flip_a_bit, remove_a_file):
        for number in range(DAMAGES):
            check(home, after_power_loss(harm) if number % 2 else harm, random, beyond_the_mark)


def test_a_full_disk_is_told_and_loses_nothing_acknowledged(home: Path) -> None:
    arguments = [str(home / "store"), str(home / "log"), "full", "1", "2000", "5000"]
    writer = subprocess.run(
        [sys.executable, crash_writer.__file__, *arguments],
        check=False,
        timeout=TIMEOUT_MS / 1000,
        capture_output=True,
    )
    promised = promises(home)
    assert promised.refused or b"fatal" in writer.stderr  # The fsync may meet it first.
    assert len(promised.acked) > 100
    assert not check(home, do_nothing, Random(1), promised)


def test_without_the_marker_a_cut_commit_log_would_pass(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    promised = kill_one(home, "honest", Random(1))
    monkeypatch.setattr(opening, "read_mark", lambda *_, **__: Mark(0, 0, 0, 0))

    def cut_often() -> None:
        for seed in range(20):
            check(home, cut_a_log, Random(seed), promised)

    with pytest.raises(AssertionError, match="acknowledged rows are gone"):
        cut_often()


@pytest.mark.parametrize(
    ("place", "name", "planted"),
    [
        (rocks, "TO_LAST_WHOLE", rocks_options.STRICT),
        (opening, "cut_torn_change", lambda *_: 0),
    ],
)
def test_a_store_that_takes_torn_writes_for_damage_is_caught(
    home: Path, monkeypatch: pytest.MonkeyPatch, place: object, name: str, planted: object
) -> None:
    monkeypatch.setattr(place, name, planted)
    for seed in range(1, 11):  # A kill just after a sync leaves nothing that can be torn.
        random = Random(seed)
        one = home / str(seed)
        one.mkdir()
        promised = kill_one(one, "honest", random)
        if any(check(one, lose_power, random, promised) for _ in range(50)):
            return
    pytest.fail("power losses after ten kills did not catch it")


def test_a_writer_that_acks_before_the_sync_is_caught(home: Path) -> None:
    for seed in range(10):
        random = Random(seed)
        one = home / str(seed)
        one.mkdir()
        promised = kill_one(one, "early", random)
        try:
            for _ in range(5):
                check(one, lose_power, random, promised)
        except AssertionError as error:
            assert "acknowledged rows are gone" in str(error)  # noqa: PT017
            return
    pytest.fail("ten power losses did not catch it")
