"""Work queues: every job is done, and none twice."""

from datetime import timedelta

import walrus
from huey import PriorityRedisHuey, RedisHuey

from tests.clients.recipes.crowd import CLIENTS

EACH = 3
JOBS = list(range(CLIENTS * EACH))


def _jobs_of(client):
    return JOBS[client.number :: CLIENTS]


def _huey(crowd, client, kind=RedisHuey):
    """Return a client's Huey and its one task, which doubles a number."""
    huey = kind(crowd.key("jobs"), url=client.url)
    return huey, huey.task(name="double")(lambda number: 2 * number)


def task_queue(crowd):
    """Every client sends tasks, works on anyone's, and then fetches its own results."""

    def work(client):
        huey, double = _huey(crowd, client)
        results = [double(job) for job in _jobs_of(client)]
        while task := huey.dequeue():
            huey.execute(task)
            yield task.args[0]
        assert [each.get(blocking=True) for each in results] == [
            2 * n for n in _jobs_of(client)
        ]

    assert sorted(crowd.gather(work)) == JOBS


def delayed_queue(crowd):
    """Sixteen schedulers take the tasks that are due, and leave the others."""

    def schedule(client):
        huey, double = _huey(crowd, client)
        for job in _jobs_of(client):
            huey.add_schedule(double.s(job, delay=timedelta(days=7 if job % 2 else -1)))

    crowd.each(schedule)
    due = crowd.gather(lambda client: _huey(crowd, client)[0].read_schedule())
    assert sorted(task.args[0] for task in due) == JOBS[::2]
    assert (
        sorted(task.args[0] for task in _huey(crowd, crowd.last)[0].scheduled()) == JOBS[1::2]
    )


def priority_queue(crowd):
    def send(client):
        _, double = _huey(crowd, client, PriorityRedisHuey)
        for job in _jobs_of(client):
            double(job, priority=job)

    def take(client):
        huey, _ = _huey(crowd, client, PriorityRedisHuey)
        taken = [task.args[0] for task in iter(huey.dequeue, None)]
        assert taken == sorted(taken, reverse=True)
        return taken

    crowd.each(send)
    assert sorted(crowd.gather(take)) == JOBS


def reliable_queue(crowd):
    """A job stays in its worker's list until it is done. Every fourth worker dies with one."""

    def work(client):
        mine = crowd.key(f"working:{client.number}")
        if client.number % 4 == 0:
            client.rpush(waiting, *JOBS[client.number // 4 :: 4])
            client.lmove(waiting, mine)
            while client.lmove(mine, waiting):  # As the janitor does for a dead worker.
                pass
        while client.scard(done) < len(JOBS):
            if job := client.blmove(waiting, mine, 0.2):
                assert client.pipeline().sadd(done, job).lrem(mine, 1, job).execute() == [1, 1]
                yield int(job)

    waiting, done = crowd.key("waiting"), crowd.key("done")
    assert sorted(crowd.gather(work)) == JOBS
    assert not crowd.last.exists(waiting, *(crowd.key(f"working:{n}") for n in range(CLIENTS)))


def consumer_group(crowd):
    """Consumers share a stream, and then claim what the even ones never acknowledged."""

    def events_of(client):
        database = walrus.Database.from_url(client.url)
        group = database.consumer_group("billing", {key: "0"}, consumer=str(client.number))
        return group, group.streams[key]

    def consume(client):
        _, events = events_of(client)
        for job in _jobs_of(client):
            events.add({"job": job})
        while messages := events.read(count=2):
            if client.number % 2:
                assert events.ack(*(name for name, _ in messages)) == len(messages)
            yield from ((int(fields[b"job"]), client.number % 2) for _, fields in messages)

    def claim(client):
        _, events = events_of(client)
        for name, fields in client.xautoclaim(key, "billing", client.number, 0)[1]:
            if events.ack(name):
                yield int(fields[b"job"])

    key = crowd.key("events")
    events_of(crowd.first)[0].create(mkstream=True)
    delivered = sorted(crowd.gather(consume))
    assert [job for job, _ in delivered] == JOBS
    assert sorted(crowd.gather(claim)) == [job for job, is_done in delivered if not is_done]
    assert crowd.last.xpending(key, "billing")["pending"] == 0
