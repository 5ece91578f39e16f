"""A simulated ring with an object store at each node."""

from contextlib import contextmanager
from hashlib import md5

import pytest

from anel.doors.kit.objects.records import ObjectError
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.ring import spawn
from anel.simulation.doors import backend_of
from tests.kit.ring import WholeRing


class Site:
    def __init__(self, nodes=3):
        self.ring = WholeRing(nodes, replication=min(nodes, 3), rows=0)
        self.world = self.ring.world
        running = [self.ring.node(index) for index in range(nodes)]
        self.stores = [
            ObjectStore(backend_of(node), node.env.random.randbytes) for node in running
        ]
        self.store = self.stores[0]

    def run(self, coroutine):
        """Run a call to its end; return its result or raise its error."""
        ended = []
        spawn(lambda: coroutine, ended.append)
        assert self.world.run(60_000, lambda: bool(ended))
        if isinstance(ended[0], Exception):
            raise ended[0]
        return ended[0]

    def wait(self, delay_ms):
        self.world.run(delay_ms, lambda: False)

    def bucket(self, name):
        self.run(self.store.create_bucket(name))
        return name

    def put(self, bucket, key, data=b"", **options):
        content = self.run(self.store.write(data))
        return self.run(self.store.put(bucket, key, content, md5(data).hexdigest(), **options))

    def put_part(self, bucket, upload, number, data):
        content, etag = self.run(self.store.write(data)), md5(data).hexdigest()
        return self.run(
            self.store.put_part(bucket, upload.key, upload.id, number, content, etag)
        )

    def read(self, bucket, key, *span):
        store = self.stores[-1]
        return self.run(store.read(self.run(store.get(bucket, key)), *span).read_all())

    def keys(self, bucket):
        return [entry.key for entry in self.run(self.stores[-1].list_objects(bucket)).entries]


@contextmanager
def refused(reason):
    with pytest.raises(ObjectError) as caught:
        yield
    assert caught.value.reason == reason
