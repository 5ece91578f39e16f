"""The operator of the restore storms, whose commands are killed, repeated and overtaken."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any, ClassVar, Self

from anel.backup.reading.copies import Copies, NodeCopy
from anel.backup.restoring.link import Link
from anel.backup.restoring.restore import discard
from anel.backup.unfinished import runs_in, unfinished_in
from anel.errors import AnelError, CommandFailed, NoSpace, RequestFailed
from anel.simulation.ring import SimulatedRing
from anel.simulation.script import Script, Step
from anel.simulation.scripted import DDL_MS_MAX
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.world import MS
from tests.simulation.storms.backup_storm import MemoryCopy
from tests.simulation.storms.restored_objects import Clients
from tests.simulation.storms.restores import SimulatedLink

BATCH_BYTES = 400  # So small that every large object takes several requests.
SETTLE_MS = 3_000  # For batches to move into parts, and changes to reach their streams.
_RESTORES_MAX = 8
_PAUSES_MAX = 3
# What a restore is told if clients or other restores have come between.
_REFUSALS = (
    "another restore has taken over",
    "is not empty",
    "the ring has a",
    "there is no table",
)
_FIGURES = "writes reads refused requests interrupted overtaken discarded finished restored"


class KilledError(Exception):
    """The restore's process has been killed."""


def copies_of(ring: SimulatedRing) -> Copies:
    """Return a backup of this instant."""
    stores = ((each.settings.node, MemoryCopy(each.store)) for each in ring.machines)
    return Copies([NodeCopy.of(*each) for each in stores])


class OperatorStorm(ServiceStorm):
    """Runs restores one after the other; a subclass chooses them in `restore_once`.

    Attributes:
        link: A link without faults of its own.
    """

    service = "restores"
    subject = "ring"
    key_counts: ClassVar[tuple[int, ...]] = (1,)
    quiet_ms = 0

    def __init__(self, script: Script, **setup: Any) -> None:
        super().__init__(script, **setup)
        self.users = Clients(self.ring)
        self.chance = Random(f"restores {script.seed}")
        self.figures: Counter[str] = Counter()
        self.link = SimulatedLink(self.ring, self.chance)
        self.link.batch_bytes = BATCH_BYTES
        self._is_operating = False

    @classmethod
    def faultless_ring(cls, seed: int, now_ns: int) -> Self:
        """Return a storm that is never run, whose ring serves to make backups."""
        script = cls.draw_script(seed, nodes=3, faults=())
        storm = cls(replace(script, options=replace(script.options, replication=3)))
        storm.world.now_ns = now_ns
        storm.ring.start_all()
        storm.world.run(DDL_MS_MAX, storm._knows_all_peers)
        return storm

    def copies(self) -> Copies:
        return copies_of(self.ring)

    def _play(self, step: Step) -> None:
        """Schedule all steps at the first one, because a restore blocks until it has ended."""
        if self._is_operating:
            return
        self._is_operating = True
        for each in self.script.steps:
            delay_ns = int((each.at_ms - step.at_ms) * MS)
            self.world.schedule(delay_ns, partial(self._play_in_storm, each))
        for _ in range(_RESTORES_MAX):
            if self.world.now_ns < self.began_ns + self.script.duration_ms * MS:
                self.operate()
        # The script's loop runs the world up to each step's time, which must not lie in the past.
        self.began_ns = self.world.now_ns - int(step.at_ms * MS)

    def _play_in_storm(self, step: Step) -> None:
        if self._is_storm:
            super()._play(step)

    def operate(self) -> None:
        """Discard a restore, or run one until it fails or ends."""
        chance = self.chance
        try:
            if (ids := self.unfinished()) and chance.random() < 0.2:
                discard(self.faulty_link(chance.randrange(6, 24)), chance.choice(ids))
                self.figures["discarded"] += 1
            else:
                self.restore_once()
                self.figures["finished"] += 1
        except KilledError, NoSpace, RequestFailed:
            self.figures["interrupted"] += 1
            self.world.run(chance.choice((0, 100, 400)))
        except AnelError as error:
            if not any(each in str(error) for each in _REFUSALS):
                raise
            self.figures["overtaken" if isinstance(error, CommandFailed) else "refused"] += 1

    def restore_once(self) -> None:
        raise NotImplementedError

    def between_requests(self) -> None:
        """Do what happens while a restore stands still: now and then, another one runs."""
        if self.chance.random() < 0.02 and self.figures["pauses"] < _PAUSES_MAX:
            self.figures["pauses"] += 1
            self.operate()

    def faulty_link(self, requests: int) -> SimulatedLink:
        return _FaultyLink(self, requests)

    def unfinished(self) -> list[str]:
        """Return the ids of the restores that any node's status shows."""
        nodes = [each.node for each in self.ring.living() if not each.store.is_rotten]
        schemas = ((node.store, node.schema.schema) for node in nodes if node)
        found = (unfinished_in(runs_in(store, schema), schema) for store, schema in schemas)
        return list(dict.fromkeys(each.id for own in found for each in own))

    def discard_all(self, link: Link) -> list[str]:
        """Discard every unfinished restore, and complain of those that stay."""
        for id_ in self.unfinished():
            discard(link, id_)
        self.world.run(SETTLE_MS)
        return [f"the restore {id_} has not ended" for id_ in self.unfinished()]

    def _is_at_rest(self) -> bool:
        return self.users.is_idle

    def counts(self) -> dict[str, int]:
        names = [*_FIGURES.split(), "reports compared", "backups", "tables omitted", "purges"]
        return {name: self.figures[name] for name in names}

    def events(self) -> Iterator[tuple[int, str]]:
        return iter(())


class _FaultyLink(SimulatedLink):
    """Repeats requests late, stands still, and dies after some requests."""

    def __init__(self, storm: OperatorStorm, requests: int) -> None:
        super().__init__(storm.ring, storm.chance)
        self._storm, self._requests_left = storm, requests
        self.batch_bytes = BATCH_BYTES

    def send(self, body: bytes) -> dict[str, Any]:
        random = self.random
        self._storm.figures["requests"] += 1
        self._requests_left -= 1
        if random.random() < (0.05 if self._requests_left else 0.5):
            self.dispatch(body, lambda _: None, random.choice((0, 30, 1_000)) * random.random())
        if not self._requests_left:
            raise KilledError
        self._storm.between_requests()
        return super().send(body)
