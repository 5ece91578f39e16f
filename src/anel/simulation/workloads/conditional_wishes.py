"""Draws the next action of a conditional client, according to its partition's workload."""

from random import Random

from anel.simulation.checkers.sequential import (
    Action,
    Add,
    CompareAndSet,
    Get,
    GetAndDelete,
    Put,
    PutIfAbsent,
    PutIfPresent,
)
from anel.simulation.workloads import conditional_collections, conditional_cql
from anel.simulation.workloads.conditional_actions import QueuedCommand, Together
from anel.simulation.workloads.conditional_clients import (
    COLLECTIONS,
    TABLES,
    ConditionalClients,
    Partition,
    Workload,
)

_BOTH = (QueuedCommand(b"get", 0), QueuedCommand(b"get", 1))
_WORDS = (b"get", b"set", b"setnx", b"incr", b"incr", b"del", b"renamenx")


def action_of(random: Random, asked: ConditionalClients, partition: Partition) -> Action:
    """Draw an action on a partition with one key."""
    table = TABLES.get(partition.workload)
    if table is not None:
        seen = asked.seen.get(partition.tag)
        assert seen is None or isinstance(seen, int)
        return conditional_cql.action_of(random, table, seen, asked.new_number)
    if partition.workload in COLLECTIONS:
        kind = COLLECTIONS[partition.workload]
        return conditional_collections.action_of(kind, random, asked.new_value)
    return _DRAWN[partition.workload](random, asked, partition)


def _count(random: Random, _: ConditionalClients, __: Partition) -> Action:
    return Add(1) if random.random() < 0.7 else Get()


def _number(random: Random, asked: ConditionalClients, partition: Partition) -> Action:
    draw = random.random()
    if draw < 0.45:
        return Add(random.choice((1, 1, 7)))
    if draw < 0.6:
        return CompareAndSet(asked.seen.get(partition.tag), asked.new_number())
    return Put(asked.new_number()) if draw < 0.75 else Get()


def _dht(random: Random, asked: ConditionalClients, _: Partition) -> Action:
    value = asked.new_value()
    draw = random.random()
    if draw < 0.35:
        return PutIfAbsent(value)
    if draw < 0.6:
        return PutIfPresent(value)
    return GetAndDelete() if draw < 0.8 else Get()


def _register(random: Random, asked: ConditionalClients, partition: Partition) -> Action:
    seen = asked.seen.get(partition.tag)
    draw = random.random()
    if draw < 0.5:
        return CompareAndSet(seen, asked.new_value())
    if draw < 0.6:
        return CompareAndSet(None, asked.new_value())
    if draw < 0.7 and seen is not None:
        return CompareAndSet(seen, None)
    return Put(asked.new_value()) if draw < 0.8 else Get()


_DRAWN = {
    Workload.COUNT: _count,
    Workload.NUMBER: _number,
    Workload.DHT: _dht,
    Workload.REGISTER: _register,
}


def transaction_of(random: Random, asked: ConditionalClients) -> Together:
    """Draw a transaction for the GROUP workload."""
    if random.random() < 0.2:
        return Together(_BOTH)
    steps = list(_BOTH)  # Reading both keys first keeps the history cheap to check.
    for _ in range(random.randint(1, 3)):
        key = random.randrange(2)
        number = b"%d" % asked.new_number()
        steps.append(QueuedCommand(random.choice(_WORDS), key, number, 1 - key))
    return Together(tuple(steps))


def looking(partition: Partition) -> Action:
    """Return an action that reads a whole partition."""
    if partition.workload in COLLECTIONS:
        return conditional_collections.Look(COLLECTIONS[partition.workload])
    return Together(_BOTH) if partition.workload is Workload.GROUP else Get()


def writing(asked: ConditionalClients, partition: Partition) -> Action:
    """Return an action that either writes or reveals the partition's state."""
    match partition.workload:
        case Workload.COUNT | Workload.NUMBER | Workload.COUNTER:
            return Add(1)
        case Workload.GROUP:
            return Together((QueuedCommand(b"incr", 0), QueuedCommand(b"incr", 1)))
        case Workload.DHT:
            return PutIfAbsent(asked.new_value())
        case Workload.REGISTER:
            return Put(asked.new_value())
        case Workload.PLAIN:
            return CompareAndSet(None, asked.new_number())
        case Workload.SERIAL:
            return Put(asked.new_number())
        case Workload.QUEUE | Workload.PRIORITY | Workload.STREAM:
            return conditional_collections.Take(COLLECTIONS[partition.workload])
