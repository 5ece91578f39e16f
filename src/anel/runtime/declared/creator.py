"""Creates the declared things that are absent, and keeps the node unready until they exist.

Every node does this at each start, and nodes do not coordinate: each creation is atomic in the
ring, and finds the thing if another node came first.

A node remembers the last declaration that it has seen complete. With that one it is ready after
a single attempt, even a failed one: a restart while the ring has no quorum must not wait for it.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from hashlib import sha256
from typing import NamedTuple

from anel import registry
from anel.config import NodeConfig
from anel.config.declaration_files import read_declaration
from anel.coordinator.fault import fault
from anel.doors.kit.door import Difference, PostponedError, Wanted
from anel.doors.kit.ring import call
from anel.errors import AnelError, ConfigurationError, NoSpace, RequestRefused
from anel.flow import Flow, pause
from anel.node.node import Node
from anel.runtime.declared.comparison import Compare, Comparison
from anel.runtime.declared.roles import DeclaredRoles, check_roles
from anel.runtime.net.ports import Ports
from anel.security.encryption import EncryptionKeys
from anel.security.logins import Logins

log = logging.getLogger("anel.server")

_META = b"declared"  # On disk: never change.
_PAUSE_MS_MIN, _PAUSE_MS_MAX = 50, 5_000  # Between attempts; the pause doubles.
_HOLD_S = 10  # For which early clients are kept waiting; many time out after that.


class _Step(NamedTuple):
    name: str
    create: Callable[[], Awaitable[bool]]


class Creator:
    """Carries out a node's declaration, from the node's start until it stops.

    Attributes:
        lacks: Why the declaration keeps the node from being ready, or "".
        comparison: None until the node has tried to create everything.

    Raises:
        ConfigurationError: The declaration is wrong, whatever the ring holds.
    """

    def __init__(self, config: NodeConfig) -> None:
        self._declaration = declaration = read_declaration(config.declare)
        self._wanted: dict[str, list[Wanted]] = {}
        for door in declaration.doors:
            wanted = list(registry.load(registry.DOORS[door].declared)(declaration, config))
            if wanted and config.address(door) is None:
                raise ConfigurationError(
                    f"the declared {wanted[0].name} needs listen.{door}, which is off"
                )
            if wanted:
                self._wanted[door] = wanted
        check_roles(declaration.role, has_encryption_keys=bool(config.encryption_keys))
        self.lacks = "the node is creating what is declared"
        self.comparison: Comparison | None = None
        self._compared: dict[str, Compare] = {}
        self._flows: list[Flow] = []
        self._has_verdict = asyncio.Event()
        self._is_new = True
        self._refusal = ""
        self._logged: dict[str, str] = {}  # The last warning about each step.

    async def start(
        self, node: Node, ports: Ports, logins: Logins, encryption: EncryptionKeys
    ) -> None:
        """Begin to create. A declaration that is new to the node is given time to be complete.

        Raises:
            ConfigurationError: The ring has refused a part of it within that time.
        """
        steps = []
        for door, wanted in self._wanted.items():
            shared = (await ports.build(door)).door.shared
            steps += [_Step(each.name, partial(each.create, shared)) for each in wanted]
            self._compared |= {it.name: partial(_compare, it, shared) for it in wanted}
        roles = DeclaredRoles(self._declaration.role, node, logins, encryption)
        self._compared |= {f"role {it}": partial(roles.compare, it) for it in roles.names()}
        names = [step.name for step in steps]
        names += [f"{item.role} {item.name}" for item in (*roles.items, *roles.keys)]
        if roles.items:  # After the tables, which their grants name.
            steps.append(_Step("roles", roles.create_roles))
        if roles.keys:
            steps.append(_Step("access keys", roles.create_keys))
        digest = sha256("\n".join(names).encode()).digest()
        self._is_new = node.store.get_meta(_META) != digest
        self._flows.append(Flow(node.env, partial(self._run, node, steps, digest)))
        if not self._is_new:
            return
        if "http" in ports.bound:
            await ports.open("http")  # It tells what the node is waiting for.
        with suppress(TimeoutError):
            await asyncio.wait_for(self._has_verdict.wait(), _HOLD_S)
        if self._refusal:
            raise ConfigurationError(self._refusal)

    def warnings(self, *, with_names: bool) -> list[str]:
        return self.comparison.warnings(with_names=with_names) if self.comparison else []

    def close(self) -> None:
        for flow in self._flows:
            flow.close()

    async def _run(self, node: Node, steps: list[_Step], digest: bytes) -> None:
        pause_ms = _PAUSE_MS_MIN
        while steps := await self._attempt(node, steps):
            await pause(node.env, pause_ms)
            pause_ms = min(2 * pause_ms, _PAUSE_MS_MAX)
        if self._is_new:
            node.store.put_meta(_META, digest)

    async def _attempt(self, node: Node, steps: list[_Step]) -> list[_Step]:
        """Try the steps in order, update the readiness, and return those that remain."""
        remaining, refusal, failure = [], "", ""
        for at, step in enumerate(steps):
            try:
                if await _create(node, step):
                    log.info("created the declared %s", step.name)
            except PostponedError as reason:
                self._warn(step, f"the declared {step.name} will be created later: {reason}")
                remaining.append(step)
            except Exception as raised:  # noqa: BLE001 - A serving node must not stop for this.
                error = fault(raised)
                text = f"the declared {step.name} cannot be created: {error.text}"
                self._warn(step, text)
                if not _is_refusal(error):  # The next steps would only meet the same failure.
                    failure = text
                    remaining += steps[at:]
                    break
                refusal = refusal or text
                remaining.append(step)
        self._refusal = refusal
        self.lacks = (refusal or failure) if self._is_new else ""
        if refusal or not failure:
            self._has_verdict.set()
            if self.comparison is None:
                self.comparison = Comparison(node, self._compared)
                self._flows.append(Flow(node.env, self.comparison.watch))
        return remaining

    def _warn(self, step: _Step, text: str) -> None:
        if self._logged.get(step.name) != text:
            self._logged[step.name] = text
            log.warning("%s", text)


async def _create(node: Node, step: _Step) -> bool:
    try:
        return await step.create()
    except RequestRefused:
        await call(node.schema.catch_up)  # The refusal may rest on an outdated schema.
        return await step.create()


async def _compare(wanted: Wanted, shared: object) -> list[Difference]:
    found = await wanted.compare(shared) if wanted.compare else []
    return (
        [Difference("it does not exist", partial(wanted.create, shared))]
        if found is None
        else found
    )


def _is_refusal(error: AnelError) -> bool:
    return isinstance(error, RequestRefused) and not isinstance(error, NoSpace)
