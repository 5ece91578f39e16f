"""Finds the stored policies that deny or mask in vain, for the status.

A node that refuses them may still have some: from a backup, or from a time without passwords.
"""

from anel.data.schema.schema import AWS
from anel.doors.aws.denials import denies, masks_or_blocks
from anel.doors.aws.documents import Collection, Document
from anel.doors.aws.sns.topics import decode_topic
from anel.doors.aws.sqs.broker import TOPICS
from anel.doors.aws.sqs.commands import Describe
from anel.doors.aws.sqs.follow_ups import QUEUE_NAMES, LoneBroker
from anel.doors.kit.objects.records import POLICY
from anel.doors.kit.objects.store import ObjectStore
from anel.errors import RequestFailed, RequestRefused
from anel.jobs import Job

_PAUSE_MS = 10 * 60_000  # A pass reads every queue and bucket, one after another.
_SHORT_PAUSE_MS = 30_000  # After a pass that has failed or found some.
_NAMED_MAX = 20  # The status is read by people.


class StoredDenials(Job):
    """Reads the policies of all buckets, queues and topics, now and then."""

    survives_bugs = True

    def __init__(self, objects: ObjectStore) -> None:
        super().__init__("look for denials", objects.backend)
        self._ring = objects.ring
        self._objects = objects
        self._found: list[str] = []

    def start(self) -> None:
        self.spawn(self._check, self._pause)

    def private_warnings(self) -> list[str]:
        if not self._found:
            return []
        names = ", ".join(self._found[:_NAMED_MAX])
        if len(self._found) > _NAMED_MAX:
            names += f", and {len(self._found) - _NAMED_MAX} more"
        return [
            f"these have a policy that denies or masks something, but is NOT ENFORCED: {names}. "
            "Limit access with `anel role revoke`, and remove those policies"
        ]

    def _pause(self) -> None:
        self.after(
            _SHORT_PAUSE_MS if self._found or self.waiting_for else _PAUSE_MS, self.start
        )

    async def _check(self) -> None:
        try:
            self._found = [*await self._buckets(), *await self._queues(), *await self._topics()]
        except (RequestFailed, RequestRefused) as error:  # The verdict reports an outage.
            self.waiting_for = f"the policies, which cannot be read: {error.text}"
        else:
            self.waiting_for = ""

    async def _buckets(self) -> list[str]:
        found = []
        for listed in await self._objects.list_buckets() if self._objects.is_in_use else ():
            bucket = await self._objects.find_bucket(listed.name)
            if bucket and denies(bucket.documents.get(POLICY, b"")):
                found.append(f"bucket {bucket.name}")
        return found

    async def _queues(self) -> list[str]:
        found, broker = [], LoneBroker(self._ring)
        for listed in await self._documents(QUEUE_NAMES):
            queue = (await broker.run(listed.name, Describe())).description
            if queue and denies(queue.settings.attributes.get("Policy", "")):
                found.append(f"queue {listed.name}")
        return found

    async def _topics(self) -> list[str]:
        found = []
        for topic in await self._documents(TOPICS):
            attributes = decode_topic(topic.content).attributes
            protection = attributes.get("DataProtectionPolicy", "")
            if denies(attributes.get("Policy", "")) or masks_or_blocks(protection):
                found.append(f"SNS topic {topic.name}")
        return found

    async def _documents(self, table: str) -> list[Document]:
        if self._ring.backend.table(AWS, table) is None:
            return []  # Reading would create it, also in a ring that is to be restored.
        documents: list[Document] = []
        cursor: str | None = ""
        while cursor is not None:
            page, cursor = await Collection(self._ring, table).page(cursor)
            documents += page
        return documents
