"""Formats a run as a timeline of its faults and client operations.

If there are many operations, only those on keys named in complaints are shown. Times are
virtual, in milliseconds. With CQL a key is PARTITION/ROW/CELL, or PARTITION/s for the static
cell.
"""

import re
from ast import literal_eval
from collections.abc import Iterator

from anel.simulation.checkers.history import History, Read, Write
from anel.simulation.ring import PLAIN
from anel.simulation.scripted import Scripted, ScriptedCql
from anel.simulation.storm import Verdict
from anel.simulation.storms.conditional_storm import ScriptedConditional
from anel.simulation.storms.cql_storm import CqlStorm
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.storms.swarm_storm import SwarmStorm
from anel.simulation.workloads.conditional_clients import ConditionalClients, Result
from anel.simulation.workloads.cql_clients import CqlClients
from anel.simulation.world import MS

ABSENT_MAX = 3  # More keys without a value than these are counted, not named.
TOLD_MAX = 20  # Up to this many client operations are shown without filtering.
KEY = re.compile(r"^(?:\w+: )?key (b'(?:[^'\\]|\\.)*')")


def transcript(run: Scripted, verdict: Verdict) -> str:
    """Return the timeline of a finished run."""
    keys = complained_of(verdict)
    events = [*run.played, *_clients(run, keys)]
    events.append((run.began_ns, "the storm begins"))
    if run.liveness_ns:
        events.append(
            (run.liveness_ns, "the liveness phase begins: all faults end, and every node runs")
        )
        end_ns = run.liveness_ns + int(verdict.healed_ms * MS)
        events.append((end_ns, f"after {verdict.healed_ms:.1f} ms the state is:"))
    events.sort(key=lambda event: event[0])
    lines = [f"{at_ns / MS:10.1f} ms  {words}" for at_ns, words in events]
    lines += [f"{'':13}  {words}" for words in _held(run, keys)]
    lines += [f"{'BAD':>13}  {complaint}" for complaint in verdict.complaints]
    return "\n".join(lines)


def complained_of(verdict: Verdict) -> list[bytes]:
    """List the keys that a verdict's complaints name."""
    found = [match[1] for each in verdict.complaints if (match := KEY.match(each))]
    return sorted({literal_eval(key) for key in found})


def _clients(run: Scripted, keys: list[bytes]) -> Iterator[tuple[int, str]]:
    """Yield the time and description of each client operation."""
    if isinstance(run, SwarmStorm):
        for name, workload in run.workloads.items():
            yield from ((at_ns, f"{name} {words}") for at_ns, words in _clients(workload, keys))
        return
    shown = [*_shown(run.clients.history, [])]
    yield from _shown(run.clients.history, keys) if len(shown) > TOLD_MAX else shown
    if isinstance(run, CqlStorm):
        yield from _batches(run.cql)
    if isinstance(run, ScriptedConditional):
        yield from _requests(run.asked, keys)
    if isinstance(run, ServiceStorm):
        yield from run.events()


def _shown(history: History, keys: list[bytes]) -> Iterator[tuple[int, str]]:
    # One statement may write or read many registers at once: one line for all of them.
    writes: dict[tuple[int, int, int], list[Write]] = {}
    for write in history.writes:
        if not keys or write.key in keys:
            writes.setdefault((write.began, write.through, write.ended), []).append(write)
    for (began, through, _), together in writes.items():
        what = ", ".join(_change(write) for write in together)
        yield began, f"client at node {through}: {what}: {_outcome(together[0])}"
    reads: dict[tuple[int, int, int], list[Read]] = {}
    for read in history.reads:
        if not keys or read.key in keys:
            reads.setdefault((read.began, read.through, read.ended), []).append(read)
    for (began, through, ended), seen in reads.items():
        what = _seen(seen)
        took = f"in {(ended - began) / MS:.1f} ms"
        yield began, f"client at node {through}: reads {took} that {what}"


def _seen(reads: list[Read]) -> str:
    absent = [read for read in reads if read.value is None]
    if len(absent) <= ABSENT_MAX:
        absent = []
    parts = [
        f"{_name(read.key)} is {_value(read.value)}" for read in reads if read not in absent
    ]
    if absent:
        parts.append(f"{len(absent)} {'others' if parts else 'keys'} are nothing")
    return ", ".join(parts)


def _change(write: Write) -> str:
    if write.value is None:
        return f"deletes {_name(write.key)}"
    lives = " with a time to live" if write.expires_ms else ""
    return f"writes {_name(write.key)} = {_value(write.value)}{lives}"


def _outcome(write: Write) -> str:
    if write.acknowledged:
        return f"acknowledged after {(write.ended - write.began) / MS:.1f} ms"
    return "refused, nothing was done" if write.refused else "outcome unknown"


def _batches(clients: CqlClients) -> Iterator[tuple[int, str]]:
    outcomes = {True: "acknowledged", False: "refused, nothing was done"}
    for batch in clients.batches:
        outcome = outcomes[batch.outcome[0]] if batch.outcome else "outcome unknown"
        what = f"a logged batch writes {batch.value} from p = {batch.first} on"
        yield batch.began, f"client at node {batch.through}: {what}: {outcome}"


def _requests(clients: ConditionalClients, tags: list[bytes]) -> Iterator[tuple[int, str]]:
    for request in clients.requests:
        if tags and request.partition.tag not in tags:
            continue
        result = request.result.value
        if request.result is Result.ANSWER:
            took = f"{(request.ended - request.began) / MS:.1f} ms"
            result = f"{request.answer!r} after {took}"
        what = f"{_name(request.partition.tag)}: {request.action}: {result}"
        yield request.began, f"client at node {request.through}, {what}"


def _held(run: Scripted, keys: list[bytes]) -> Iterator[str]:
    if isinstance(run, ScriptedCql | ScriptedConditional | SwarmStorm) or len(
        run.ring.living()
    ) < len(run.ring.machines):
        return
    for key in keys:
        held = [
            f"node {machine.index} holds {_value(run.ring.held(machine, key))}"
            for machine in run.ring.replicas(key, PLAIN)
        ]
        yield f"of {_name(key)}: {', '.join(held)}"


def _name(key: bytes) -> str:
    return key.decode()


def _value(value: bytes | None) -> str:
    return "nothing" if value is None else value.decode()
