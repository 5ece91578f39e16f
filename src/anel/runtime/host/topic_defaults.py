"""The job that lets Kafka's existing topics follow a raised default of this node.

Since it reads all topics, it also finds those whose `min.insync.replicas` is not enforced.
"""

from anel.config import Kafka
from anel.data.mutation import PREFIX_HEAD_SIZE
from anel.data.schema.schema import KAFKA
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.ring import Ring
from anel.errors import RequestFailed
from anel.jobs import Job
from anel.registry import load

# A node whose ring has no topics never imports Kafka's door.
_REVIEW_TOPICS = "anel.doors.kafka.topics.catalog:review_topics"
_TOPIC_ID_SIZE = 16  # A log's key begins with its topic's id.
_CHECK_MS = 2_000  # Also between the attempts of a pass, while logs wait to be cleaned.
_WARNED_PAUSE_MS = 30_000  # So that a warning soon ends with its cause.
_PAUSE_MS = 300_000  # Only a restore or a node with lower defaults brings more work.
_NAMED_MAX = 20  # The status is read by people.


class TopicDefaults(Job):
    """Runs at the start, since no client may ask for a topic before its records expire."""

    survives_bugs = True

    def __init__(self, backend: Backend, config: Kafka) -> None:
        super().__init__("raise the defaults of Kafka's topics", backend)
        self._backend = backend
        self._config = config
        self._unfinished: set[bytes] | None = None  # Topics' ids; None until they are known.
        self._unenforced: list[str] = []
        self._copies = 0
        self._due_ns = 0

    def start(self) -> None:
        self._check()
        self.poll(_CHECK_MS, self._check)

    def holds(self, table: Table, key: bytes) -> bool:
        """Return whether a row is of a log that may have a shorter retention than this node gives."""
        if (table.keyspace, table.name) != (KAFKA, "logs"):
            return False
        topic_id = key[PREFIX_HEAD_SIZE : PREFIX_HEAD_SIZE + _TOPIC_ID_SIZE]
        return self._unfinished is None or topic_id in self._unfinished

    def private_warnings(self) -> list[str]:
        if not self._unenforced:
            return []
        names = ", ".join(self._unenforced[:_NAMED_MAX])
        if len(self._unenforced) > _NAMED_MAX:
            names += f", and {len(self._unenforced) - _NAMED_MAX} more"
        return [
            "the min.insync.replicas of these Kafka topics is NOT ENFORCED, since a write waits "
            f"for {self._copies // 2 + 1} of the {self._copies} copies: {names}. Lower it, or give "
            "anel_kafka more copies with `anel keyspace alter`"
        ]

    def _check(self) -> None:
        if self.is_running:
            return
        backend, former_copies = self._backend, self._copies
        keyspace = backend.schema.keyspace(KAFKA)
        self._copies = len(backend.leaders(keyspace, 0)) if keyspace else 0
        if backend.now_ns() < self._due_ns and former_copies in (0, self._copies):
            return
        if backend.table(KAFKA, "topics") is None:
            self._unfinished, self._unenforced, self.waiting_for = set(), [], ""
            self._rest(_PAUSE_MS)
        else:
            self.spawn(self._run)

    async def _run(self) -> None:
        self._due_ns, self.waiting_for = 0, ""
        try:
            self._unfinished, self._unenforced = await load(_REVIEW_TOPICS)(
                Ring(self._backend), self._config, self._copies
            )
        except RequestFailed as error:  # This is usual while the ring's other nodes start.
            self.waiting_for = f"the catalog of topics: {error}"
            return
        if self._unfinished:
            self.waiting_for = "topics that are being changed, or that cannot be reached"
        else:
            self._rest(_WARNED_PAUSE_MS if self._unenforced else _PAUSE_MS)

    def _rest(self, pause_ms: int) -> None:
        self._due_ns = self._backend.now_ns() + pause_ms * 1_000_000
