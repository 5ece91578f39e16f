"""The storage of a hash in which a field has been given an expiry (`anel.doors.resp.element_rows`).

A field that has expired keeps its rows and its place until a sweep removes it, and is hidden
meanwhile. So reads never write.

The sweep's timer is a due row among the hash's elements, so restores and ring changes carry it
along. A sorted set of the deadlines would take five rows for a field instead of three.

Source: docs/design/redis.md#expiring-hash-fields.
"""

from collections.abc import Iterator
from functools import partial
from itertools import islice
from random import Random
from typing import Self

from anel.derived.due_index import NEVER_MS
from anel.doors.resp.element_rows import (
    MEMBER,
    Element,
    FieldExpiries,
    State,
)
from anel.doors.resp.layout import KeyType
from anel.doors.resp.programs.key_view import KeyView
from anel.doors.resp.programs.members import Members
from anel.doors.resp.programs.types.deadlines import Deadlines
from anel.limits import MIB

_SWEPT_FIELDS_MAX = 256  # In one program, which then stays within PROGRAM_STEPS_MAX.
_SWEPT_BYTES_MAX = MIB
# Once the sweeps are so far behind, a write removes twice as many fields as it gives an expiry.
_OVERDUE_MS = 5_000


class ExpiringHash(Members):
    """A hash whose fields may expire. `length` counts its places, and so the hidden fields too.

    A field's expiry is in milliseconds since the Unix epoch, or 0 if it has none.
    """

    TYPE = KeyType.HASH

    def __init__(
        self, view: KeyView, key: bytes, state: State, expire_at_ms: int | None
    ) -> None:
        super().__init__(view, key, state, expire_at_ms)
        stored = FieldExpiries.unpack(state.rest)
        self._deadlines = Deadlines(self.elements, stored, view.field_clock)
        # The timer is set for this time or earlier, if not 0.
        self._swept_by_ms = stored.first_ms
        self._has_lost_fields = False

    def expiring(self) -> Self:
        return self

    # ------------------------------------------------------------------ single fields

    def _live(self, field: bytes) -> Element | None:
        element = self.elements.get(MEMBER, field)
        if element is None or not element.expire_at_ms:
            return element
        return None if self._deadlines.has_passed(element.expire_at_ms, field) else element

    def get(self, member: bytes) -> bytes | None:
        element = self._live(member)
        return None if element is None else element.value

    def expiry_of(self, field: bytes) -> int | None:
        """Return a field's expiry, or None if there is no such field."""
        element = self._live(field)
        return None if element is None else element.expire_at_ms or 0

    def put(self, member: bytes, value: bytes = b"", expire_at_ms: int = 0) -> bool:
        stored = self.elements.get(MEMBER, member)
        is_new = stored is None or self._live(member) is None
        if stored is None:
            stored = Element(b"", self._give_place(member))
        elif is_new:
            self._has_lost_fields = True
        self.elements.put(MEMBER, member, value, stored.place, expire_at_ms)
        if stored.expire_at_ms != expire_at_ms:
            if stored.expire_at_ms:
                self._deadlines.remove(stored.expire_at_ms, member)
            if expire_at_ms:
                self._deadlines.add(expire_at_ms, member)
        return is_new

    def update(self, member: bytes, value: bytes) -> bool:
        """Write a field like `put`, but keep its expiry."""
        return self.put(member, value, self.expiry_of(member) or 0)

    def remove(self, member: bytes) -> Element | None:
        return None if self._live(member) is None else self._remove(member)

    def _remove(self, field: bytes) -> Element:
        gone = super().remove(field)
        assert gone is not None
        if gone.expire_at_ms:
            self._deadlines.remove(gone.expire_at_ms, field)
        return gone

    # ------------------------------------------------------------------ all fields

    @property
    def live_length(self) -> int:
        return self.length - self._deadlines.count_passed()

    def judge_all(self) -> None:
        """Raise `UnsureError` if the previous leader may have seen more fields expire."""
        self._deadlines.judge_all()

    def _outlasts(self, at_ms: int, field: bytes) -> bool:
        element = self.elements.get(MEMBER, field)
        assert element is not None
        return not element.expire_at_ms or element.expire_at_ms > at_ms

    def members(self, first: int = 0, last: int | None = None) -> Iterator[bytes]:
        stored, passed_ms = super().members(first, last), self._deadlines.judge_all()
        return filter(partial(self._outlasts, passed_ms), stored) if passed_ms else stored

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        expired = {
            field for _, field in self._deadlines.between(0, self._deadlines.judge_all())
        }
        return (item for item in super().items() if item[0] not in expired)

    def random(self, count: int, seed: int) -> list[bytes]:
        if (live := self.live_length) == self.length:
            return super().random(count, seed)
        chance = Random(seed)
        if 2 * abs(count) < live:
            pick = partial(self._pick, chance)
        elif count < 0:
            pick = partial(chance.choice, self.all_members())
        else:
            return chance.sample(self.all_members(), min(count, live))
        if count < 0:
            return self._repeated(-count, pick)
        chosen: dict[bytes, None] = {}
        while len(chosen) < count:  # At least every other pick is new.
            chosen[pick()] = None
        return list(chosen)

    def _pick(self, chance: Random) -> bytes:
        """Return a random live field, which takes `length / live_length` tries on average."""
        while True:
            field = self.at(chance.randrange(self.length))
            if self._outlasts(self._deadlines.clock.now_ms, field):
                return field

    # ------------------------------------------------------------------ saving and sweeping

    def save(self) -> None:
        view, deadlines, key_version = self._view, self._deadlines, self.elements.key_version
        now_ms = deadlines.clock.now_ms
        if deadlines.added and deadlines.first_ms < now_ms - _OVERDUE_MS:
            self._remove_expired(2 * deadlines.added)
        summary = deadlines.save()
        if (
            0 < summary.count == self.length
            and summary.last_ms <= now_ms
            and deadlines.has_passed(*deadlines.latest(now_ms))
        ):
            self.length, self._has_lost_fields = 0, True
        if self._has_lost_fields:
            view.tell(self.key, b"hexpired")
        if not self.length:
            view.set_timer(self.key, key_version, None)
        elif summary.count and not 0 < self._swept_by_ms <= summary.first_ms:
            view.set_timer(self.key, key_version, summary.first_ms)
        self.rest, self._expire_at_ms = summary.pack(), summary.end_of_key(self.length)
        super().save()

    def sweep(self) -> int:
        """Remove some of the fields that have expired, set the timer anew, and return how many."""
        before = self.length
        self._remove_expired(_SWEPT_FIELDS_MAX)
        if self.length < before:
            self.save()
        if self.length:
            self._reset_timer()
        return before - self.length

    def _reset_timer(self) -> None:
        """Set the timer for the first deadline. It stays without one, since it marks the form."""
        self._view.set_timer(
            self.key, self.elements.key_version, self._deadlines.first_ms or NEVER_MS
        )

    def _remove_expired(self, count_max: int) -> None:
        deadlines, size = self._deadlines, 0
        for at_ms, field in list(
            islice(deadlines.between(0, deadlines.clock.now_ms), count_max)
        ):
            if size > _SWEPT_BYTES_MAX or deadlines.unsure_until_ms(at_ms, field):
                break
            deadlines.clock.has_passed(at_ms)
            moved = self.elements.get(MEMBER, last := self.at(self.length - 1))
            assert moved is not None
            size += sum(map(len, (last, moved.value, field, self._remove(field).value)))
            self._has_lost_fields, self._swept_by_ms = True, 0
