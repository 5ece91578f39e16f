"""Data of the other doors, which a door's comparison must leave as it is."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests.acceptance.sample import Sample, samples
from tests.comparison.run import Difference, Disturbed, Run

# A cheap sample of `tests.acceptance` for each door.
_SAMPLES = {
    "redis": "redis-string-db0",
    "maps": "buckets",
    "cql": "cql-plain",
    "dynamodb": "dynamodb-items",
    "s3": "s3-objects",
    "kafka": "kafka-topic",
}


@contextmanager
def unchanged(run: Run, door: str) -> Iterator[None]:
    """Write samples of all doors but one, and compare them at another node after the block."""
    door = "redis" if door == "fields" else door
    by_name = {sample.name: sample for sample in samples()}
    chosen = [by_name[name] for other, name in _SAMPLES.items() if other != door]
    with _disturbed_by_errors(), run.clients(0) as clients:
        if door != "cql":  # The sample would ask for three copies.
            clients.cql.execute(
                "CREATE KEYSPACE promises WITH replication = "
                f"{{'class': 'SimpleStrategy', 'replication_factor': {run.kind.copies}}}"
            )
        for sample in chosen:
            sample.write(clients)
    before = _read(run, chosen, 0)
    yield
    for name, found in _read(run, chosen, -1).items():
        if found != before[name]:
            raise Difference(f"the sample {name} held {before[name]}, and now holds {found}")


def _read(run: Run, chosen: list[Sample], node: int) -> dict[str, str]:
    with _disturbed_by_errors(), run.clients(node) as clients:
        return {sample.name: repr(sample.read(clients)) for sample in chosen}


@contextmanager
def _disturbed_by_errors() -> Iterator[None]:
    """Each client has its own errors for a timeout. One that always comes fails the seed."""
    try:
        yield
    except Exception as error:
        raise Disturbed(f"a sample of another door failed: {error!r}") from error
