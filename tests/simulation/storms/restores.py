"""Runs `anel.backup.restoring.restore` against a simulated ring, as `anel restore` does over HTTP."""

from datetime import UTC, datetime
from functools import partial
from random import Random
from typing import Any

import msgspec

from anel.backup.node.restore_service import Restoring
from anel.backup.reading.copies import Copies
from anel.backup.restoring.link import Link
from anel.backup.restoring.restore import Plan, Restore
from anel.doors.http.failure import failure
from anel.doors.http.restore import restore as answer
from anel.doors.kit.http import Respond, Response
from anel.errors import AnelError, RequestFailed, StorageError, error_of
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.world import MS

TRIES_MAX = 30
_ANSWER_MS = 3_000
_PAUSE_MS = 200


class SimulatedLink(Link):
    """Sends each request to any node, and lets the simulation run until it is answered."""

    def __init__(self, ring: SimulatedRing, random: Random) -> None:
        self.ring, self.random = ring, random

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
        arrive = partial(_arrive, machine, body, respond)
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


def restore(backup: Copies, plan: Plan, link: Link) -> None:
    Restore(backup, plan, link, lambda _: None).run()
