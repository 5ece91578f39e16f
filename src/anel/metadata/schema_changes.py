"""Changes of the schema that clients ask for (`anel.doors.kit.schema_port`).

What a change does is a function of `anel.data.schema.schema.Schema`. It is checked against what this
node knows and proposed to the ring's log. When another change was decided first, it is checked
anew on the schema with that one in it: so the client of a change that another one excludes is
told so at once.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TypeAlias

from anel.data.dynamodb_rows import KEYSPACE as DYNAMODB
from anel.data.replication import MovingReplication, Replication, simple, target_of
from anel.data.schema.schema import (
    OWNERS,
    RANK_CHOSEN,
    IndexDefinition,
    Keyspace,
    KeyspaceDefinition,
    Schema,
    Stamp,
    check_replication,
)
from anel.data.schema.schema_restore import conflict, with_missing
from anel.env import NodeId, short
from anel.errors import InvalidRequest, RequestFailed, RequestRefused
from anel.metadata.schema_index import SchemaIndex
from anel.ring.placement import kept, spread
from anel.ring.ring import Ring
from anel.ring.ring_view import Placed

_ASK_AGAIN_MS = 200

Done: TypeAlias = Callable[[RequestRefused | RequestFailed | None], None]
"""Gets None when every living node has the change on disk."""
Change: TypeAlias = Callable[[Schema, Stamp], Schema]
"""Returns the schema with the change in it."""
Place: TypeAlias = Callable[[str, Replication, Done], None]
"""Moves a keyspace's copies."""


class SchemaChanges(SchemaIndex, ABC):
    """The changes, without how nodes agree on them.

    Args:
        ring: Who the nodes are, and where they have keyspaces now.
        lacking_indexes: Lists the nodes whose release knows no indexes.
    """

    def __init__(self, ring: Ring, lacking_indexes: Callable[[], list[NodeId]]) -> None:
        super().__init__()
        self._ring = ring
        self._move_copies: Place
        self._lacking_indexes = lacking_indexes

    @abstractmethod
    def change(self, what: str, change: Change, done: Done) -> None:
        """Have a change decided, apply and spread it; `what` names it in the ring's log."""

    @abstractmethod
    def _later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        """Call back after a while."""

    def create_keyspace(
        self,
        name: str,
        replication: Replication | int,
        *,
        durable_writes: bool = True,
        first_copy: bool = False,
        done: Done,
    ) -> None:
        """Make a keyspace.

        A plain number is checked against the ring, and its copies go to distinct racks first
        (`anel.ring.placement`); a `Replication` may ask for more copies than there are nodes,
        as in Cassandra: its door has warned of it.
        """
        placement = self._placement(replication)
        definition = KeyspaceDefinition(placement, first_copy, durable_writes)
        refusal = self._too_many_copies(replication)
        if refusal is not None:
            done(refusal)
            return
        self.change(
            f"create keyspace {name}",
            lambda schema, stamp: schema.create_keyspace(name, definition, stamp),
            done,
        )

    def alter_keyspace(
        self,
        name: str,
        replication: Replication | int | None = None,
        *,
        durable_writes: bool | None = None,
        first_copy: bool | None = None,
        done: Done,
    ) -> None:
        """Change what is not None.

        Another replication is a change of the ring: it holds as soon as it is decided, and the
        rows follow while clients go on. A plain number leaves copies by datacenter where they
        are if there are as many already.
        """
        present = self.keyspace(name)
        placement = None if replication is None else self._placement(replication, present)
        refusal = None if replication is None else self._too_many_copies(replication)
        if refusal is not None:
            done(refusal)
            return

        def change(schema: Schema, stamp: Stamp) -> Schema:
            return schema.alter_keyspace(
                name, stamp, first_copy=first_copy, durable_writes=durable_writes
            )

        def go_on(outcome: RequestRefused | RequestFailed | None) -> None:
            if outcome is None and not (first_copy is durable_writes is None):
                self.change(f"alter keyspace {name}", change, done)
            else:
                done(outcome)

        if present is None or placement is None or placement == target_of(present.replication):
            self.change(f"alter keyspace {name}", change, done)
            return
        try:
            check_replication(placement)
        except RequestRefused as error:
            done(error)
            return
        self._move_copies(name, placement, go_on)

    def create_index(
        self,
        keyspace: str,
        table: str,
        name: str,
        definition: IndexDefinition,
        *,
        done: Done,
        tries: int = 20,
    ) -> None:
        """Make an index, by its default name if none is given; each node builds its part.

        Nodes that have just started tell their release within a second.
        """
        lacking = self._lacking_indexes()
        if lacking and tries > 1:
            again = partial(
                self.create_index,
                keyspace,
                table,
                name,
                definition,
                done=done,
                tries=tries - 1,
            )
            self._later(_ASK_AGAIN_MS, again)
            return
        if lacking:
            done(
                InvalidRequest(
                    "indexes need the present release on all nodes; earlier ones run: "
                    f"{', '.join(map(short, lacking))}"
                )
            )
            return
        self.change(
            f"create index on {keyspace}.{table}",
            lambda schema, stamp: schema.create_index(keyspace, table, name, definition, stamp),
            done,
        )

    def restore(self, backup: Schema, done: Done) -> None:
        """Make the keyspaces, tables and types of a backup that are not here."""

        def change(schema: Schema, _: Stamp) -> Schema:
            difference = conflict(schema, backup)
            if difference:
                raise InvalidRequest(
                    f"{difference}; drop the table, so that it is made as it was, or leave its "
                    "keyspace out"
                )
            places = self._ring.view.places
            return with_missing(
                schema, backup, lambda was: kept(was, min(was.total, len(places)), places)
            )

        self.change("restore what a backup has", change, done)

    # ------------------------------------------------------------------ parts

    def placement_of(self, keyspace: Keyspace) -> Replication:
        """Return where a keyspace's copies are: the ring may have moved them, or do so now."""
        if not self._ring.is_formed:
            return keyspace.replication
        view = self._ring.view
        drops = self.drops_of(keyspace.name)
        present = replication_in(view.placed, keyspace, drops)
        if view.change is None:
            return present
        target = replication_in(view.change.placed, keyspace, drops)
        if target == present:
            return present
        return MovingReplication(present.factors, present.strategy, target)

    def placed(self) -> Iterator[tuple[Keyspace, int, bool]]:
        """Yield each keyspace, how often its name was dropped, and whether the ring chose it.

        That is so of those that nodes make by themselves, until a setting or an ALTER says how
        many copies they have.
        """
        for keyspace in self.keyspaces():
            state = self.schema.states[keyspace.name]
            ranked = state.replication
            grows = ranked is not None and ranked[0].at < RANK_CHOSEN
            yield keyspace, state.drops, grows and keyspace.name in (*OWNERS, DYNAMODB)

    def _placement(
        self, replication: Replication | int, present: Keyspace | None = None
    ) -> Replication:
        """Choose where copies go of which only the number was given."""
        if isinstance(replication, Replication):
            return replication
        if not self._ring.is_formed:
            return simple(replication)  # It is refused in a moment.
        places = self._ring.view.places
        before = None if present is None else target_of(present.replication)
        if before is None or before.strategy == "SimpleStrategy":
            return spread(replication, places)
        return kept(before, replication, places)

    def _too_many_copies(self, replication: Replication | int) -> RequestRefused | None:
        nodes = len(self._ring.members)
        if isinstance(replication, Replication) or replication <= nodes:
            return None
        copies = replication
        return InvalidRequest(
            f"replication {copies} needs {copies} nodes and the ring has {nodes}: "
            "choose fewer copies or add nodes first"
        )


def replication_in(placed: Sequence[Placed], keyspace: Keyspace, drops: int) -> Replication:
    """Find where a ring has a keyspace: where it was made to be, if nobody has moved it."""
    for each in placed:
        if (each.keyspace, each.drops) == (keyspace.name, drops):
            return each.replication
    return keyspace.replication
