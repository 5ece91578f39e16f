"""What lists, hashes, sets and sorted sets share: a head that counts, and elements."""

from typing import ClassVar, Self

from anel.doors.resp.element_rows import State
from anel.doors.resp.layout import KeyType
from anel.doors.resp.programs.key_view import KeyView


class Collection:
    """The elements of a key as a command works on them; `save` ends whatever changed them.

    Attributes:
        key: The key.
        length: How many elements there are.
        first: Of a list: the position of the first.
        rest: What else the head keeps.
    """

    TYPE: ClassVar[KeyType]

    def __init__(
        self, view: KeyView, key: bytes, state: State, expire_at_ms: int | None
    ) -> None:
        self._view = view
        self.key = key
        self._expire_at_ms = expire_at_ms
        self.elements = view.elements(key, state.life)
        self.length, self.first, self.rest = state.length, state.first, state.rest

    @classmethod
    def find(cls, view: KeyView, key: bytes) -> Self | None:
        """Return what a key holds; None when it is not there.

        Raises:
            RefusalError: It holds something of another type.
        """
        head = view.typed(key, cls.TYPE)
        if head is None:
            return None
        return cls(view, key, State.unpack(head.value), head.expire_at_ms)

    @classmethod
    def open(cls, view: KeyView, key: bytes) -> Self:
        """Return what a key holds, or what is to be there once it is saved.

        Raises:
            RefusalError: It holds something of another type.
        """
        return cls.find(view, key) or cls(view, key, State(view.new_life), None)

    @classmethod
    def replace(cls, view: KeyView, key: bytes) -> Self:
        """Delete what a key holds, of any type, and return what is to be there instead."""
        view.delete(key)
        return cls(view, key, State(view.new_life), None)

    def save(self) -> None:
        """Keep what has changed; a key without elements is none."""
        if self.length:
            state = State(self.elements.life, self.length, self.first, self.rest)
            self._view.put(self.key, state.pack(), self._expire_at_ms, self.TYPE)
        else:
            self._view.delete(self.key)
