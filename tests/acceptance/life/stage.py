"""Prepares each kind of ring once, and lets every life begin on a copy of it."""

import os
import shutil
import time
from contextlib import contextmanager
from copy import deepcopy
from functools import cached_property
from itertools import count
from typing import NamedTuple

from tests.acceptance.life.events import pass_node
from tests.acceptance.life.life import Life, Memory
from tests.acceptance.life.things import CHANGING, FEW
from tests.acceptance.old_release import RELEASE_0_14, sources
from tests.acceptance.sample import samples
from tests.process.kit.up_process import ROOT

# One of all the samples is an open Kafka transaction, which the ring aborts after 15 minutes.
_ALL_SAMPLES_LAST_S = 600


class Start(NamedTuple):
    """A kind of prepared ring.

    Attributes:
        is_previous: The previous release has made it and its backup, so its life begins with an upgrade.
        has_all: It holds all samples, and has no backup. Otherwise it holds the few.
        has_passed: Its last node is down and has been passed, which takes a minute.
    """

    nodes: int
    is_previous: bool = False
    has_all: bool = False
    has_passed: bool = False


class Stage:
    """All lives play in one folder, in turn, because a ring remembers the path of its target."""

    def __init__(self, folder):
        self._folder, self._place = folder, folder / "life"
        self._prepared, self._numbers = {}, count()
        commit = os.environ.get("ANEL_COMMIT")
        self.sources = sources(folder, commit) if commit else ROOT / "src"

    @cached_property
    def previous(self):
        return sources(self._folder / "previous", RELEASE_0_14)

    @contextmanager
    def life(self, start, remains, **variables):
        """Yield a running life. If it fails, its folder is moved into `remains`."""
        try:
            if not self._is_prepared(start):
                self._prepare(start)
            copy, memory, _ = self._prepared[start]
            shutil.copytree(copy, self._place, ignore=shutil.ignore_patterns("*.sock"))
            with self._life(start, deepcopy(memory), self.sources) as life:
                life.variables |= variables
                life.start("data")
                yield life
            life.check_logs()
        except BaseException:
            self._place.rename(remains / "life")
            raise
        shutil.rmtree(self._place)

    def _life(self, start, memory, release):
        chosen = samples() if start.has_all else FEW
        return Life(self._place, chosen, memory, release, has_all=start.has_all)

    def _is_prepared(self, start):
        if start not in self._prepared:
            return False
        *_, began = self._prepared[start]
        return not start.has_all or time.monotonic() - began < _ALL_SAMPLES_LAST_S

    def _prepare(self, start):
        began = time.monotonic()
        self._place.mkdir()
        with self._life(
            start, Memory(), self.previous if start.is_previous else self.sources
        ) as life:
            life.start("data", start.nodes)
            if start.nodes == 1:  # The samples would ask for three replicas.
                life.succeed("keyspace", "create", "promises", "--replication", 1)
            life.ring.write(life.samples)
            if not start.has_all:
                _age(life)
            if start.has_passed:
                pass_node(life)
                life.change(CHANGING)
                life.set_machine(life.nodes[-1], IS_OFF="1")
        copy = self._place.rename(self._folder / f"prepared{next(self._numbers)}")
        self._prepared[start] = copy, life.memory, began


def _age(life):
    """Take an image of node 0, change everything, take the sound backup, and change some more."""
    life.memory.image = life.ring.read(FEW)
    life.stop()
    shutil.copytree(life.store(0).parent, life.folder / "image")
    life.start()
    life.change(FEW)
    life.remember(life.succeed("backup", "--target", life.target, "--json"))
    life.memory.untouched = {sample.name for sample in FEW}
    life.change(CHANGING)
