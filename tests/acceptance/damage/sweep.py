"""Damages copies of an aged node, salvages them, and compares every thing with what it was.

    python -m tests.acceptance.damage.sweep FOLDER FIRST_SEED END_SEED [STEP] [--serve]

FOLDER keeps the aged node between runs. With --serve, a node starts on each result, or restores it.

A third of the damaged tables also lack their parity, as tables in older stores do.
"""

import argparse
import gc
import json
import os
import re
import shutil
import time
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import NamedTuple

import msgspec

from anel.backup.reading import damage
from anel.backup.reading.copies import Copies, NodeCopy, opened_schema, opened_view
from anel.backup.reading.judging import mend
from anel.backup.salvaging.stores import DamagedStore
from anel.cli.backup.salvage import SalvageOptions, run
from anel.data.clustering import decode_bytes
from anel.data.mutation import PARTITION_DELETION, STATIC, prefix_of_key, suffix_in
from anel.errors import AnelError
from anel.storage.damaged.key_ranges import KeyRanges
from anel.storage.damaged.views import RECORDS
from anel.storage.layout.file_names import PARITY
from anel.storage.parts.stubs import file_of, is_stub
from anel.storage.rocks_files.commit_log import read_varint
from anel.storage.store_copy import StoreCopy
from anel.storage.summary import after
from tests.acceptance.damage import aged_node
from tests.acceptance.damage.things import Thing, things_in, things_of
from tests.acceptance.ring import FUNCTIONS, Ring
from tests.acceptance.sample import modules, samples
from tests.unit.storage.rows import open_store

LIVE = "node0/store/live"
HARMS = "bit", "sector", "cut", "removal"
# By seed. "block" is a flipped bit or a zeroed sector among the rows of a table of records.
TARGETS = (
    *("block", "table", "block", "states", "block", "part", "block", "log"),
    *("block", "states", "blob", "manifest", "other"),
)
_IMMUTABLE = ".sst", ".blob", ".part"
_SECTOR_BYTES = 512


@dataclass
class Trial:
    """One damage and its outcome.

    Attributes:
        silent: The things that differ although the report does not cover them.
        collateral: The things that a bad block or part has cost without holding a row of theirs.
        undecidable: Those of them about which a table without parity leaves no evidence.
        needless: The lines that name the loss of something that is as it was.
    """

    seed: int
    target: str
    harm: str
    file: str
    lacks_parity: bool = False
    outcome: str = ""
    refusal: str = ""
    lines: list[str] = field(default_factory=list)
    changed: list[tuple] = field(default_factory=list)
    silent: list[tuple] = field(default_factory=list)
    collateral: list[tuple] = field(default_factory=list)
    undecidable: list[tuple] = field(default_factory=list)
    needless: list[str] = field(default_factory=list)

    @property
    def is_right(self) -> bool:
        must_install = self.target in ("block", "part", "blob")
        if must_install and self.collateral != self.undecidable:
            return False
        return not self.silent and (self.outcome in ("whole", "partial") or not must_install)


class _BadPlace(NamedTuple):
    """A part, or the blocks that stay unreadable, as a comparison with the sound store shows them.

    Attributes:
        keys: Those whose newest values were there.
        false_positives: The keys of older tables that the damaged table's filter takes for its own.
        ranges: The keys that the table's index assigns to those blocks.
    """

    keys: list[bytes]
    false_positives: list[bytes]
    ranges: KeyRanges

    def hides(self, thing: Thing) -> bool:
        """Return whether the table would look the same if the thing had lost a row in it."""
        return any(key.startswith(thing.rows) for key in self.false_positives) or any(
            self.ranges.meets(each, after(each)) for each in thing.unlisted
        )


class Sweep:
    def __init__(self, folder: Path) -> None:
        self._aged, self._work = folder / "aged", folder / "work"
        if not self._aged.exists():
            folder.mkdir(exist_ok=True)
            aged_node.make(self._aged)
        with closing(StoreCopy(self._aged / LIVE / "db")) as store:
            self.schema = opened_schema(store)
        self._things = things_in(self._aged / LIVE / "db")

    @cached_property
    def _written(self) -> dict[str, str]:
        sound = shutil.copytree(self._aged, self._work / "sound", copy_function=_link_or_copy)
        with Ring(sound, 1, *FUNCTIONS) as ring:
            return ring.read(samples())

    def play(self, seed: int, *, serves: bool = False) -> Trial:
        shutil.rmtree(self._work, ignore_errors=True)
        data = shutil.copytree(self._aged, self._work / "data", copy_function=_link_or_copy)
        draw, target = Random(seed), TARGETS[seed % len(TARGETS)]
        file, harm = _damage(data / LIVE, target, draw)
        trial = Trial(seed, target, harm, file.name)
        if file.suffix == ".sst" and draw.random() < 1 / 3:
            shutil.rmtree(data / LIVE / PARITY)
            trial.lacks_parity = True
        place = self._bad_place(file, data / LIVE) if target in ("block", "part") else None
        if draw.random() < 0.5:  # The node meets the damage first.
            with suppress(AnelError):
                open_store((data / LIVE).parent).close()
        to = self._work / "backup" if serves and seed % 3 == 2 else None
        if database := self._salvage(SalvageOptions(str(data), to, accept_older=True), trial):
            found = things_in(database)
            self._compare(found, place and place.keys, trial)
            if trial.lacks_parity:
                trial.undecidable = [
                    it for it in trial.collateral if place.hides(self._things[it])
                ]
            if serves:
                self._serve(data, found, trial)
        return trial

    def lose_each_kind_of_row(self, tables: Iterable[str], seed: int) -> Iterator[Trial]:
        """Take one row of each kind from the doors' checks in turn, alone or with the next ones."""
        draw = Random(seed)
        with closing(StoreCopy(self._aged / LIVE / "db")) as store:
            node = opened_view(store).members[0].node
            for name in tables:
                table, kinds = self.schema.table(*name.split(".")), {}
                keys = (
                    [key for key, _ in store.records(table.id, after(table.id))]
                    if table
                    else []
                )
                for at, key in enumerate(keys):
                    kinds.setdefault(_kind_of(table, suffix_in(key)), []).append(at)
                for kind, places in kinds.items():
                    lost = keys[draw.choice(places) :][: draw.choice((1, 1, 3))]
                    backup = Copies([NodeCopy.of(node, _WithHole(store, lost))])
                    trial = Trial(seed, "row", repr(kind), name, "partial")
                    trial.lines = list(
                        map(": ".join, mend(backup, time.time_ns() // 1_000_000))
                    )
                    self._compare(things_of(backup), lost, trial)
                    yield trial

    def _salvage(self, first: SalvageOptions, trial: Trial) -> Path | None:
        """Run the command, and follow its advice; return the resulting database."""
        options = first
        while True:
            try:
                answer = run(options)
                break
            except AnelError as error:
                if options.to or "add --to" not in error.text:
                    trial.outcome, trial.refusal = "refused", error.text
                    return None
                options = options._replace(to=self._work / "backup")
        trial.lines = ["{outcome}: {what}".format(**loss) for loss in answer["losses"]]
        is_older = any(line.startswith("older") for line in trial.lines)
        assert answer["is_whole"] == (not trial.lines)
        trial.outcome = "older" if is_older else "partial" if trial.lines else "whole"
        trial.outcome += ", by a restore" * (options.to != first.to)
        return (options.to / "node0" if options.to else Path(options.data, LIVE)) / "db"

    def _bad_place(self, file: Path, live: Path) -> _BadPlace:
        with (
            TemporaryDirectory() as one,
            TemporaryDirectory() as other,
            closing(DamagedStore(self._aged / LIVE, Path(one), None)) as sound,
            closing(DamagedStore(live, Path(other), None)) as damaged,
        ):
            number, records = int(file.stem), dict(sound.records.scan())
            place = _BadPlace([], [], damaged.records.holes)
            if file.suffix == ".part":
                stubs = (key for key in records if is_stub(records[key]))
                place.keys.extend(it for it in stubs if file_of(records[it]).number == number)
                return place
            deque(damaged.records.scan(), maxlen=0)
            deletions = {prefix_of_key(key) + PARTITION_DELETION for key in records}
            for key in filter(damaged.records.is_doubtful, {*records, *deletions}):
                was_there = sound.views.family(RECORDS, (number,)).get(key) != records.get(key)
                (place.keys if was_there else place.false_positives).append(key)
            return place

    def _compare(self, found, bad_keys, trial: Trial) -> None:
        lost = [line.removeprefix("lost: ") for line in trial.lines if line.startswith("lost")]
        counts = [line for line in lost if ", named or not: " in line]
        named = [line for line in lost if line not in counts]
        is_rewound = any(line.startswith("older: any data") for line in trial.lines)
        used, unnamed = set(), Counter()
        for id_ in {**self._things, **found}:
            old, new = self._things.get(id_), found.get(id_)
            if old and new and old.content == new.content:
                continue
            trial.changed.append(id_)
            used.update(lines := list(filter((old or new).is_named_in, named)))
            if (
                old
                and bad_keys is not None
                and not any(it.startswith(old.rows) for it in bad_keys)
            ):
                trial.collateral.append(id_)
            has_gone_with_topic = (
                isinstance(id_[-1], tuple) and (*id_[:2], id_[2][0]) not in found
            )
            if lines or is_rewound or has_gone_with_topic:
                continue
            count = next(
                (it for it in counts if not new and old.counted and old.counted in it), ""
            )
            unnamed[count] += 1
            most = re.search(r"at most (\d+)", count.replace(",", ""))
            if not count or (most and unnamed[count] > int(most[1])):
                trial.silent.append(id_)
        trial.needless = [line for line in named if line not in used]

    def _serve(self, data: Path, found, trial: Trial) -> None:
        """Real clients read each sample as it was, unless its door has lost something."""
        written, is_restore = self._written, (self._work / "backup").exists()
        with Ring(self._work / "new" if is_restore else data, 1, *FUNCTIONS) as ring:
            if is_restore:
                ring.anel("restore", self._work / "backup", "--roles")
            hit = {door for id_ in trial.changed for door in _doors_of(id_[0])}
            spared = [
                it for door, own in modules().items() if door not in hit for it in own.SAMPLES
            ]
            spared = [it for it in spared if it in samples("restore" if is_restore else "kill")]
            for name, texts in ring.read_everywhere(spared).items():
                assert texts == {written[name]}, (name, texts, written[name])
            with ring.clients() as clients:
                aged_node.use(clients, found)
            ring.settle()


class _WithHole:
    """A store as a salvage would have copied it without some neighbouring records."""

    is_recovering = False

    def __init__(self, store: StoreCopy, lost: list[bytes]) -> None:
        self._store, self._lost, self.metas = store, lost, store.metas

    def get_meta(self, name: bytes) -> bytes | None:
        if name != damage.META:
            return self._store.get_meta(name)
        holes = [(self._lost[0], self._lost[-1] + b"\0")]
        tombstoned = [key[:16] for key in self._lost if suffix_in(key) < STATIC]
        return msgspec.msgpack.encode(damage.Damage(holes, tombstoned=tombstoned))

    def records(self, start: bytes, end: bytes):
        return (each for each in self._store.records(start, end) if each[0] not in self._lost)


def _kind_of(table, suffix: bytes) -> bytes:
    if table.has_elements and suffix > STATIC:
        return decode_bytes(suffix, decode_bytes(suffix, 1)[1])[0][8:9]
    return suffix[: 2 if table.is_serial else 1]


def _doors_of(table: str) -> tuple[str, ...]:
    """Return the doors whose samples use a table. Those of AWS and Kafka also use other doors."""
    keyspace = table.partition(".")[0]
    if keyspace in ("redis", "anel_redis", "script"):
        return ("resp",)
    if keyspace in ("anel_files", "anel_buckets"):
        return ("http",)
    if keyspace in ("anel_s3", "anel_aws", "anel_kafka", "dynamodb"):
        return "aws", "kafka"
    return ("cql", "kafka") if "." in table else tuple(modules())


def _link_or_copy(source: str, target: str) -> None:
    if not source.endswith((".sock", "reserve")):
        (os.link if source.endswith(_IMMUTABLE) else shutil.copy)(source, target)


def _target_of(file: Path) -> str:
    if file.suffix == ".sst":
        return "table" if b"default" in file.read_bytes()[-2000:] else "states"
    if file.suffix in (".blob", ".part", ".log"):
        return file.suffix[1:]
    return "manifest" if file.name.startswith("MANIFEST") else "other"


def _damage(live: Path, target: str, draw: Random) -> tuple[Path, str]:
    everything = [
        *sorted(live.rglob("*")),
        live.with_name("FORMAT"),
        live.parents[1] / "node.json",
    ]
    files = [each for each in everything if each.is_file() and each.stat().st_size]
    file = draw.choice(
        [it for it in files if _target_of(it) == target.replace("block", "table")]
    )
    data = bytearray(file.read_bytes())
    first, end = 0, len(data)
    if target in ("block", "table"):  # Its properties say where the rows end.
        rows_end = read_varint(data, data.rindex(b"data.size") + len(b"data.size"))[0]
        first, end = (0, rows_end - _SECTOR_BYTES) if target == "block" else (rows_end, end)
    harm, at = (
        draw.choice(HARMS[:2] if target == "block" else HARMS),
        draw.randrange(first, end),
    )
    if harm == "bit":
        data[at] ^= 1 << draw.randrange(8)
    elif harm == "sector":
        sector = slice(at - at % _SECTOR_BYTES, at - at % _SECTOR_BYTES + _SECTOR_BYTES)
        data[sector] = bytes(len(data[sector]))
    file.unlink()  # It may be linked to the aged node's.
    if harm != "removal":
        file.write_bytes(data[:at] if harm == "cut" else data)
    return file, harm


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("seeds", type=int, nargs="+")
    parser.add_argument("--serve", action="store_true")
    given = parser.parse_args()
    sweep, totals = Sweep(given.folder), Counter()
    gc.freeze()
    for seed in range(*given.seeds):
        trial = sweep.play(seed, serves=given.serve)
        print(
            json.dumps(vars(trial) | {"changed": len(trial.changed)}, default=repr), flush=True
        )
        totals[f"{trial.target}{' without parity' * trial.lacks_parity}: {trial.outcome}"] += 1
        totals.update(undecidable=len(trial.undecidable))
        totals.update(wrong=int(not trial.is_right), lines=len(trial.lines))
        totals.update(needless=len(trial.needless), collateral=len(trial.collateral))
    print(json.dumps(totals, sort_keys=True))
    return int(totals["wrong"] > 0)


if __name__ == "__main__":
    raise SystemExit(main())
