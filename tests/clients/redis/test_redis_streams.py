"""Workers of a consumer group with redis-py, while nodes die."""

from threading import Event, Thread

import pytest
import redis

from anel import testing
from tests.clients.kit.redis_client import redis_client
from tests.process.kit.waiting import wait_until

ENTRIES = 150


class Worker(Thread):
    """Reads for one consumer, and again what it has pending after each error."""

    def __init__(self, address: tuple[str, int], name: str, stop: Event) -> None:
        super().__init__(daemon=True)
        self._client = redis_client(address, decode_responses=True)
        self._name = name
        self._stop_asked = stop
        self.got: list[str] = []

    def run(self) -> None:
        start = "0"
        while not self._stop_asked.is_set():
            try:
                start = self._step(start)
            except redis.ResponseError:  # Nothing was done, or nobody knows: look again.
                start = "0"

    def _step(self, start: str) -> str:
        found = self._client.xreadgroup("g", self._name, {"jobs": start}, count=5, block=200)
        for id_, fields in found[0][1] if found else ():
            self.got.append(fields["job"])
            self._client.xack("jobs", "g", id_)
        return ">" if start == ">" or not found or not found[0][1] else "0"


@pytest.mark.parametrize("dying", [0, 2])
def test_workers_do_every_job_while_a_node_is_dead(dying: int) -> None:
    with testing.cluster(3) as ring:
        first, second = (
            node.address("resp") for at, node in enumerate(ring.nodes) if at != dying
        )
        stop = Event()
        workers = [Worker(first, "a", stop), Worker(second, "b", stop)]
        with redis_client(first) as client:
            client.xgroup_create("jobs", "g", "0", mkstream=True)
            for worker in workers:
                worker.start()
            added = 0
            while added < ENTRIES:
                if added == ENTRIES // 3:
                    ring.nodes[dying].kill()
                if added == 2 * ENTRIES // 3:
                    ring.nodes[dying].start()
                try:
                    client.xadd("jobs", {"job": added})
                except redis.ResponseError:
                    continue  # Perhaps it is there: then the job is done twice.
                added += 1
            jobs = {str(number) for number in range(ENTRIES)}
            wait_until(lambda: jobs == {job for each in workers for job in each.got})
            wait_until(lambda: client.xpending("jobs", "g")["pending"] == 0)
            stop.set()
            for worker in workers:
                worker.join()
            assert all(worker.got for worker in workers)
