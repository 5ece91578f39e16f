"""An object is never served as public unless it was, whatever fails (CORRECTNESS 30).

One client takes turns: it closes the bucket, stores a secret, replaces the secret, and opens the
bucket again. Each step is conditional on the one before, so a late request changes nothing.
"""

from functools import partial
from itertools import count

import pytest
from msgspec import structs

from anel.doors.kit.objects.records import PRIVATE, Condition, PublicAccess
from anel.doors.kit.objects.store import ObjectStore
from anel.errors import AnelError
from anel.simulation.storms.object_storm import BUCKET, ObjectStorm
from anel.simulation.workloads.client_flows import TIMEOUT_MS
from anel.simulation.world import MS

pytestmark = pytest.mark.sim

KEY, SECRET = "published/key", "secret"
PUBLIC = PublicAccess(keys=("*",), listings=("*",))


class PublicStorm(ObjectStorm):
    def __init__(self, seed):
        super().__init__(self.draw_script(seed, nodes=3, duration_ms=2_000))
        self.public_reads, self._versions = 0, count()

    def _begin(self):
        super()._begin()
        self._end_ns = self.world.now_ns + self.script.duration_ms * MS
        self._succeed(self._replace)
        for client in (self._publish, self._read_as_stranger, self._read_as_stranger):
            self.flows.start(client)

    def _client(self):
        pass

    async def _publish(self):
        steps = [
            partial(self._configure, public=PUBLIC),
            partial(self._configure, public=PRIVATE),
            partial(self._replace, name=SECRET),
            self._replace,
        ]
        while self.world.now_ns < self._end_ns:
            if not isinstance(await self.call(steps[0]), AnelError):
                steps.append(steps.pop(0))
            await self.flows.sleep(20)

    async def _configure(self, store, public):
        version, expected = b"%d" % next(self._versions), await store.get_bucket(BUCKET)
        await store.configure(BUCKET, "policy", version, public=public, expected=expected)

    async def _replace(self, store, name="plain"):
        former = (await store.list_objects(BUCKET, prefix=KEY)).entries
        condition = Condition((former[0].etag,)) if former else Condition(is_absent=True)
        etag = f"{name} {next(self._versions)}"
        await store.put(BUCKET, KEY, await store.write(b""), etag, condition=condition)

    async def _read_as_stranger(self):
        while self.world.now_ns < self._end_ns:
            await self.call(self._random.choice((self._get_public, self._list_public)))
            await self.flows.sleep(20)

    async def _get_public(self, store):
        found = await store.get(BUCKET, KEY)
        self._check([found] if found.is_public else [])

    async def _list_public(self, store):
        listing = await store.list_objects(BUCKET, prefix=KEY)
        self._check(listing.entries if listing.is_public else [])

    def _check(self, shown):
        self.public_reads += len(shown)
        self.ring.complaints += [f"{e.etag} was public" for e in shown if SECRET in e.etag]

    def judge_history(self, checker):
        self.world.run(TIMEOUT_MS)  # Each request has left the timer of its timeout.
        return []


def test_no_secret_is_served_as_public():
    storms = list(map(PublicStorm, range(4)))
    assert [storm.run().complaints for storm in storms] == [[]] * 4
    assert sum(storm.public_reads for storm in storms) >= 10


def test_asking_the_bucket_before_reading_the_object_is_caught(monkeypatch):
    get = ObjectStore.get

    async def get_after_asking(store, bucket, key):
        public = (await store.get_bucket(bucket)).public
        await store.ring.sleep(150)
        return structs.replace(await get(store, bucket, key), is_public=public == PUBLIC)

    monkeypatch.setattr(ObjectStore, "get", get_after_asking)
    complaints = (each for seed in range(30) for each in PublicStorm(seed).run().complaints)
    assert any("was public" in each for each in complaints)
