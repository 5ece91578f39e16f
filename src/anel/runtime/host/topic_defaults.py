"""The job that lets Kafka's existing topics follow a raised default of this node."""

from anel.config import Kafka
from anel.data.schema.schema import KAFKA
from anel.doors.kit.backend import Backend
from anel.doors.kit.ring import Ring
from anel.errors import RequestFailed
from anel.jobs import Job
from anel.registry import load

# A node whose ring has no topics never imports Kafka's door.
_RAISE_DEFAULTS = "anel.doors.kafka.topics.catalog:raise_defaults"
_RETRY_MS = 2_000  # Meanwhile the shorter retention goes on removing records.
_PERIOD_MS = 300_000  # Only a restore or a node with lower defaults brings more work.


class TopicDefaults(Job):
    """Runs at the start, since no client may ask for a topic before its records expire."""

    survives_bugs = True

    def __init__(self, backend: Backend, config: Kafka) -> None:
        super().__init__("raise the defaults of Kafka's topics", backend)
        self._backend = backend
        self._config = config

    def start(self) -> None:
        if self._backend.table(KAFKA, "topics") is None:
            self.after(_PERIOD_MS, self.start)
        else:
            self.spawn(self._run, self._schedule)

    async def _run(self) -> None:
        self.waiting_for = ""
        try:
            if not await load(_RAISE_DEFAULTS)(Ring(self._backend), self._config):
                self.waiting_for = "other changes of the same topics"
        except RequestFailed as error:  # This is usual while the ring's other nodes start.
            self.waiting_for = f"the catalog of topics: {error}"

    def _schedule(self) -> None:
        is_unfinished = self.waiting_for or self.failures_in_a_row
        self.after(_RETRY_MS if is_unfinished else _PERIOD_MS, self.start)
