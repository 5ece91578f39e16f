"""The ring's roles: stored on every node, read locally, and changed through the ring's log.

An entry holds the complete new value of each role that it changes, or None for a dropped role. It
is rebuilt whenever another entry came first, so the second of two conflicting changes is refused.

A snapshot does not show whether a role was dropped and created again. So a node that installs one
ends the sessions of each changed role that has none of its former credentials. Otherwise a dropped
role's sessions could get the rights of its successor.

Source: docs/design/security.md#where-roles-are-stored and
docs/design/security.md#permissions-on-names.
"""

from collections.abc import Callable
from functools import partial

import msgspec

from anel.coordinator.disk_wait import DiskWait
from anel.data.log_entry import EntryKind
from anel.data.schema.schema_state import Stamp
from anel.env import Callback
from anel.errors import CorruptData, InvalidRequest, RequestFailed, RequestRefused
from anel.internode.requests import Requests
from anel.limits import KIB, RESTORE_SPARE_BYTES, ROLES_BYTES_MAX, WRITE_TIMEOUT_MS
from anel.metadata import log_size
from anel.metadata.log import RingLog
from anel.metadata.log_gossip import LogGossip
from anel.metadata.log_size import Purpose
from anel.security.permissions import Permission, parts_of_all
from anel.security.role import Role
from anel.security.roles import Changes, Done, Make, Roles
from anel.storage.store import Store

META = b"roles"  # On disk: never change.
# Rules of Redis that replace others may allow more or less, so they may only be a little longer.
_WITHDRAWAL_BYTES_MAX = KIB
_CREDENTIALS_SPARE_BYTES = 2 * RESTORE_SPARE_BYTES  # A restore may have used half of it.

_encoder = msgspec.msgpack.Encoder(order="deterministic")
_changes_decoder = msgspec.msgpack.Decoder(dict[str, Role | None])
_state_decoder = msgspec.msgpack.Decoder(list[Role])


class RoleBook(Roles):
    """This node's copy of the roles, and the applier of ROLES entries.

    Args:
        spread: Pushes this node's state of the log to all live nodes, and waits for them.
    """

    def __init__(
        self,
        store: Store,
        log: RingLog,
        gossip: LogGossip,
        requests: Requests,
        spread: Callable[[Done], None],
        *,
        is_away: Callable[[], bool],
    ) -> None:
        super().__init__(is_away)
        self._store = store
        self._log = log
        self._gossip = gossip
        self._requests = requests
        self._spread = spread
        self._encoded = b""  # Empty until there has been an entry.

    def load(self) -> None:
        """Load the roles from disk.

        Raises:
            CorruptData: They cannot be decoded.
        """
        kept = self._store.get_meta(META)
        if kept is not None:
            self._show(kept)

    def when_known(self, callback: Callback) -> None:
        """Call back once this node has the ring's log, and with it the roles; at once if it has."""
        if self._log.position is not None:
            callback()
            return

        def look() -> None:
            if self._log.position is not None:
                self._log.listeners.remove(look)
                callback()

        self._log.listeners.append(look)

    def catch_up(self, done: Done) -> None:
        self._log.propose(EntryKind.ROLES, lambda _: None, done)

    def _decide(self, summary: str, make: Make, done: Done, *, is_restore: bool) -> None:
        """Change roles. `done` receives None once the change is durable here and sent to peers."""
        has_entry = False

        def entry(_: Stamp) -> tuple[str, bytes] | None:
            nonlocal has_entry
            has_entry = False
            changes = make()
            if not changes:
                return None
            if not is_restore:
                self._check_size(changes)
            has_entry = True
            return summary, _encoder.encode(changes)

        def decided(outcome: RequestRefused | RequestFailed | None) -> None:
            if not (has_entry or isinstance(outcome, RequestFailed)):
                # The verdict may rest on another node's change, which is still on its way.
                self._spread(lambda _: done(outcome))
            elif outcome is None:
                self._gossip.tell_all()
                # The voters have it on disk, so a hung disk here only delays the answer.
                end = partial(done, None)
                in_time = DiskWait(self._requests, WRITE_TIMEOUT_MS, end, end)
                self._store.when_durable(in_time, forced=True)
            else:
                done(outcome)

        self._log.propose(EntryKind.ROLES, entry, decided, RESTORE_SPARE_BYTES * is_restore)

    def _check_size(self, changes: Changes) -> None:
        """Refuse a change that grows the roles, or the log's snapshot, beyond its limit."""
        pairs = [(self.get(name), role) for name, role in changes.items()]
        added_bytes = sum(_size_bytes(role) - _size_bytes(former) for former, role in pairs)
        purpose = _purpose_of(pairs)
        bytes_max = ROLES_BYTES_MAX + _CREDENTIALS_SPARE_BYTES * (purpose is Purpose.CREDENTIAL)
        is_too_large = added_bytes > 0 and len(self._encoded) + added_bytes > bytes_max
        if is_too_large and purpose is not Purpose.REMOVAL:
            raise InvalidRequest(
                f"the roles take {len(self._encoded)} bytes, at most {ROLES_BYTES_MAX} "
                "are allowed: drop roles, or grant permissions on keyspaces and prefixes "
                "instead of tables and names"
            )
        log_size.check_growth(self._log.snapshot_bytes(), added_bytes, purpose)

    # ------------------------------------------------------------------ the log's applier

    def apply(self, body: bytes) -> None:
        """Apply a decided change of roles."""
        try:
            changes = _changes_decoder.decode(body)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise CorruptData(f"a change of roles cannot be read: {error}") from error
        present = {role.name: role for role in self} | changes
        self._keep(_encoder.encode([role for _, role in sorted(present.items()) if role]))
        self.take(changes)

    def state(self) -> bytes:
        """Return all roles in encoded form, or b"" if there has never been a ROLES entry."""
        return self._encoded

    def install(self, state: bytes) -> None:
        """Replace all roles with those of a snapshot."""
        if state != self._encoded:
            self._show(state)
            self._keep(state)

    def _keep(self, encoded: bytes) -> None:
        self._encoded = encoded
        self._store.put_meta(META, encoded or None)

    def _show(self, encoded: bytes) -> None:
        try:
            roles = _state_decoder.decode(encoded) if encoded else []
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise CorruptData(f"the roles cannot be read: {error}") from error
        self._encoded = encoded
        self.replace_all(roles)


def _size_bytes(role: Role | None) -> int:
    return 0 if role is None else len(_encoder.encode(role))


def _purpose_of(pairs: list[tuple[Role | None, Role | None]]) -> Purpose:
    """Classify a change by the former and the new state of each of its roles."""
    if not all(_adds_no_right(former, role) for former, role in pairs):
        return Purpose.GROWTH
    if any(former and role and _adds_credential(former, role) for former, role in pairs):
        return Purpose.CREDENTIAL
    return Purpose.REMOVAL


def _adds_credential(former: Role, role: Role) -> bool:
    passwords_max = 1 if former.is_open else len(former.passwords)
    return len(role.passwords) > passwords_max or len(role.secrets) > len(former.secrets)


def _adds_no_right(former: Role | None, role: Role | None) -> bool:
    """Return whether a change adds no role and no grant, and only a few bytes."""
    if former is None or role is None:
        return role is None
    for resource, permissions in role.permissions.items():
        held = set(former.permissions.get(resource, ()))
        if Permission.ALL in held and Permission.ALL not in permissions:
            held.update(parts_of_all(resource))  # Revoking one of them spells out the others.
        if not held.issuperset(permissions):
            return False
    return (
        set(role.member_of).issubset(former.member_of)
        and (former.is_superuser or not role.is_superuser)
        and not _widens_rules(former.redis, role.redis)
        and _size_bytes(role) - _size_bytes(former) <= _WITHDRAWAL_BYTES_MAX
    )


def _widens_rules(before: str, after: str) -> bool:
    """Return whether all of a role's rules of Redis stay, and a new one allows something."""
    old, new = set(before.split()), set(after.split())
    # A role's first rules limit what its permissions allow.
    if not old or not old.issubset(new):
        return False
    return any(not rule.startswith("-") for rule in new - old)
