"""Runs `anel.backup.restoring.restore` against a simulated ring, as `anel restore` does over HTTP."""

from datetime import UTC, datetime
from functools import partial
from random import Random
from typing import Any, NamedTuple

import msgspec

from anel.backup.node.restore_service import Restoring
from anel.backup.reading.copies import Copies
from anel.backup.reading.selection import selected
from anel.backup.restoring.link import Link
from anel.backup.restoring.plan import Plan
from anel.backup.restoring.restore import Restore
from anel.doors.http.failure import failure
from anel.doors.http.restore import restore as answer
from anel.doors.kit.backups.objects import Finding
from anel.doors.kit.http import Respond, Response
from anel.errors import AnelError, RequestFailed, StorageError, error_of
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.world import MS

TRIES_MAX = 30
_ANSWER_MS = 3_000
_PAUSE_MS = 200
_EFFECT_MS_MAX = 20_000  # A request of unknown outcome has taken effect by then, or never will.


class Report(NamedTuple):
    """What `anel restore` would print."""

    tables: dict[str, dict[str, int]]
    findings: list[Finding]
    left_out: list[dict[str, Any]]
    is_resumed: bool


class SimulatedLink(Link):
    """Sends each request to any node, and lets the simulation run until it is answered."""

    def __init__(self, ring: SimulatedRing, random: Random) -> None:
        self.ring, self.random = ring, random
        self._deadlines_ns: dict[int, int] = {}  # By request: until when it may take effect.

    def is_over(self, since_ns: int) -> bool:
        """Return whether no request of this link has been under way since some time."""
        return all(each <= since_ns for each in self._deadlines_ns.values())

    def wall_ms(self) -> int:
        return self.ring.now_ms()

    def send(self, body: bytes) -> dict[str, Any]:
        for _ in range(TRIES_MAX):
            responses: list[Response] = []
            self.dispatch(body, responses.append)
            if self.ring.world.run(_ANSWER_MS, partial(bool, responses)):
                decoded: dict[str, Any] = msgspec.json.decode(responses[0].body)
                if responses[0].status < 400:
                    return decoded
                error = error_of(decoded["code"], decoded["message"])
                if not isinstance(error, RequestFailed | StorageError):
                    raise error
            self.ring.world.run(_PAUSE_MS)
        raise RequestFailed("the ring does not answer")

    def dispatch(self, body: bytes, respond: Respond, delay_ms: float = 0) -> None:
        machine = self.random.choice(self.ring.living() or self.ring.machines)
        number, world = len(self._deadlines_ns), self.ring.world
        self._deadlines_ns[number] = world.now_ns + int((delay_ms + _EFFECT_MS_MAX) * MS)

        def answered(response: Response) -> None:
            if response.status < 500:
                self._deadlines_ns[number] = world.now_ns
            respond(response)

        arrive = partial(_arrive, machine, body, answered)
        self.ring.world.schedule(int(delay_ms * MS), arrive, machine.env)


def _arrive(machine: Machine, body: bytes, respond: Respond) -> None:
    try:
        if machine.node is None or not machine.serves:
            raise RequestFailed("the node is down")
        nobody: Any = None  # Only roles need an actor.
        answer(Restoring(machine.node), body, nobody, respond)
    except AnelError as error:
        respond(failure(error))


def plan_for(name: str, taken_ms: int) -> Plan:
    return Plan(name, datetime.fromtimestamp(taken_ms / 1000, UTC).isoformat())


def restore(backup: Copies, plan: Plan, link: Link) -> Report:
    run = Restore(selected(backup, plan.selection, link.now_ms()), plan, link, lambda _: None)
    return Report(run.run(), list(run.verdicts), list(run.left_out.facts()), run.is_resumed)
