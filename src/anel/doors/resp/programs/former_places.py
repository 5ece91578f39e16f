"""Keeps the members of a collection from rising to higher places within one program.

A scan goes down the places (`member_scans`), so it would miss a member that a transaction or script
removes and then appends. Such a member therefore takes its former place again. Whoever has filled
that place returns to their own, and so on, until one reaches the end of the collection.

Source: docs/design/redis.md#scans-of-collections.
"""

from collections.abc import Callable


class FormerPlaces(dict[bytes, int | None]):
    """Where each member was that the program has removed or moved; None for one added since then."""

    def note_removal(self, member: bytes, place: int, last: bytes, last_place: int) -> None:
        """Note that the last member fills the place of a removed one, unless they are the same."""
        self.setdefault(member, place)
        self.setdefault(last, last_place)

    def moves_to_add(
        self, member: bytes, length: int, at: Callable[[int], bytes]
    ) -> list[tuple[bytes, int]]:
        """Return the place of a member that is being added, and then of each that makes way.

        Every move but the last undoes that of an earlier removal, which bounds their number.
        """
        moves = []
        while (place := self.setdefault(member, None)) is not None and place < length:
            moves.append((member, place))
            member = at(place)
        return [*moves, (member, length)]
