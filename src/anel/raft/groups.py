"""The groups of one node: which there are, what they have, and their beat.

All ranges that the same replicas hold, with the same first copy, are one group, whatever keyspace
they belong to, so that each of three nodes leads a third of the keys. When the ring changes,
ranges pass from group to group (`anel.raft.ranges.handover`) to where the ring wishes them
(`anel.raft.ranges.placement`). A group that has nothing left is only on disk, some hundred bytes,
until somebody speaks of it.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping

import msgspec
from msgspec.structs import replace

from anel.coordinator.services import Services
from anel.data.log_entry import LOG_TABLE_ID
from anel.data.mutation import PREFIX_HEAD_SIZE, TABLE_SIZE, token_of_key
from anel.data.replication import Replication, simple
from anel.data.schema.keyspace import Table
from anel.data.schema.schema import REDIS
from anel.data.token import TOKEN_MAX, prefix_of
from anel.env import NodeId, Timer
from anel.errors import CorruptData, Overloaded, RequestFailed, RequestRefused
from anel.internode.messages import MessageType, pack_control
from anel.limits import LEAVES
from anel.programs.port import ProgramRequest as Question
from anel.programs.program import Evaluator, Language
from anel.raft.backlog import by_node
from anel.raft.client import Asking
from anel.raft.dispatch import Messages, Part
from anel.raft.duplicates import Attempts
from anel.raft.election import BEAT_MS
from anel.raft.log import GroupLog
from anel.raft.member import GroupContext, Member
from anel.raft.messages import (
    ANSWER,
    BEAT,
    Asked,
    Meet,
    Reply,
    unpack_ask,
)
from anel.raft.plain_tables import PlainTables
from anel.raft.ranges.keyspaces import NUMBERS_MAX, Keyspaces
from anel.raft.ranges.ownership import (
    Forget,
    Group,
    Holding,
    Open,
    Span,
    Step,
    by_keyspace,
    without,
)
from anel.raft.ranges.placement import (
    Owners,
    Wish,
    Wishes,
    percent_arrived,
    spans_by_group,
    wishes_in,
    within,
)
from anel.raft.snapshot import Incoming
from anel.raft.write_batch import Journal
from anel.repair.debt import Lack
from anel.ring.growing import REDIS_COPIES
from anel.ring.ring import Ring
from anel.ring.ring_view import RingView
from anel.storage.store import Store
from anel.storage.summary import LEAF_SHIFT

LIFE = b"agreement-life"
RECORD = b"agreement-group"
CHANGE_DONE = b"agreement-change-done"  # The last epoch whose latest change was seen done.
ASK_AGAIN_MS = 2_000
STRANDED_MS = 2_000  # Without a leader for so long, a group is looked at more closely.
AT_REST_MS = 20_000
_MS = 1_000_000


class Groups:
    """All groups of a node.

    Args:
        reborn: Has the ring put this node's new disk in the place of the lost one, and accept the
            loss of what only that one knew if so told.
        rows_came: Called when rows were copied here.

    Attributes:
        members: Its parts, by the groups' ids.
        life: Of its disk: 0 for the first one.
        counters: How often each thing happened.
        messages: Takes what other members send.
    """

    def __init__(
        self,
        services: Services,
        store: Store,
        ring: Ring,
        keyspaces: Keyspaces,
        evaluators: Mapping[Language, Evaluator],
        *,
        reborn: Callable[[int, bool], None],
        rows_came: Callable[[], None],
    ) -> None:
        env = services.env
        self._services = services
        self._env = env
        self._store = store
        self._ring = ring
        self._keyspaces = keyspaces
        keyspaces.listeners.append(self._keyspaces_changed)
        schema = services.schema

        def truncated_at(table: bytes) -> int:
            found = schema.table_by_id(table)
            return 0 if found is None else found.truncated_at

        self._context = GroupContext(
            env,
            services.self_id,
            store,
            services.clock,
            Journal(env, store, self._end_tick, truncated_at),
            evaluators,
            self._answer,
            truncated_at,
            services.replica.fences,
            services.replica.bounds,
            self._tables,
            self.owner_of,
            self._take_ask,
            lambda node, message: self.messages.send(node, message),
            self._wished_elsewhere,
            self._next_step,
            PlainTables(services),
            self._moved,
            self._has_rows,
            self._is_gone,
            self._keep_leading,
        )
        self.counters = self._context.counters
        self.life = 0
        self.members: dict[int, Member] = {}
        self.parts: dict[int, Part] = {}
        self._owners = Owners()
        self._starts: dict[bytes, int] = {}  # By table: the number of its first leaf.
        # Ranges that are first of groups here, by keyspace and epoch, then by group.
        self._beginnings: dict[tuple[int, int], dict[int, Open]] = {}
        self._steps: dict[int, Step] = {}  # By group: what it has to log of itself.
        # Groups that others took this node for a member of.
        self._foreign: dict[int, bool] = {}
        self.incoming = Incoming(self._context)
        self._asking = Asking(self._context, services, ring)
        self._attempts = Attempts(max(services.clock.last_us, env.wall_us()))
        self._behind: list[tuple[GroupLog, int]] = []  # Up to which entry, of one copy.
        self._beat: Timer | None = None
        self._beaten_ns = self._told_ns = 0
        self._judges = True
        self._placed: tuple[int, dict[int, Replication]] | None = None
        self._wishes = Wishes()
        self._is_in_place: bool | None = None  # None: to be found out.
        self._ever_members: dict[NodeId, None] = {}  # Of the views that this process has seen.
        self._view: RingView | None = None
        self._saw_change_done = False  # The ring's last change, and it was not given up.
        self._reborn_ns = 0
        self._accepts_loss = False
        self._after_rounds: tuple[object, list[tuple[Group, tuple[Span, ...]]]] = (None, [])
        self._reborn = reborn
        self.messages = Messages(
            self._context,
            self.parts,
            self.incoming,
            join=self._join,
            wake=self._wake,
            is_on=lambda: self.is_on,
            rows_came=rows_came,
        )

    # ------------------------------------------------------------------ life

    @property
    def is_on(self) -> bool:
        """The ring agrees by groups."""
        return self._ring.is_formed and self._ring.view.lives is not None

    def ring_changed(self, view: RingView, redis_copies: int | None) -> None:
        """Take part from the first view on.

        Args:
            view: The ring's.
            redis_copies: Of a new ring, as its settings say.
        """
        self._follow(view)
        if view.lives is None or self.members:
            return
        kept = self._store.get_meta(LIFE)
        if kept is not None:
            self.life = int.from_bytes(kept, "big")
            self._load()
            return
        journal = self._context.journal
        if self._store.recovering:
            self._begin_life()
        else:
            journal.put(LIFE, self.life.to_bytes(8, "big"))
            if view.epoch == 1:
                self._found(view, redis_copies or min(REDIS_COPIES, len(view.members)))
        journal.write()

    def _follow(self, view: RingView) -> None:
        before, self._view = self._view, view
        journal, epoch = self._context.journal, view.epoch.to_bytes(8, "big")
        if before is None:
            self._saw_change_done = journal.state(CHANGE_DONE) == epoch
            return
        if view.epoch > before.epoch + 1:
            self._saw_change_done = False
        elif before.change is not None:
            self._saw_change_done = view == before.ended()
        if self._saw_change_done and view.lives is not None:
            journal.put(CHANGE_DONE, epoch)

    def _begin_life(self) -> None:
        """Be a member of no group of before: what this disk knew of them is lost, or outdated."""
        for member in self.members.values():
            member.end_lead()
        self.members.clear()
        self.parts.clear()
        self._behind.clear()
        self.life = self._context.clock.now()
        self._context.journal.put(LIFE, self.life.to_bytes(8, "big"))
        self._map_owners()
        self._list_steps()

    def _load(self) -> None:
        found = self._store.metas(RECORD, RECORD, 1_000)
        while found:
            for _, record in found:
                self._join(msgspec.msgpack.decode(record, type=Group))
            found = self._store.metas(RECORD, found[-1][0] + b"\0", 1_000)
        alone = [each.log for each in self.members.values() if len(each.group.members) == 1]
        self._behind = [(log, log.last) for log in alone if log.applied < log.last]
        self._map_owners()
        self._keyspaces_changed()

    def _found(self, view: RingView, copies: int) -> None:
        """Assign all ranges of a new ring to their groups."""
        placed = (each.replication for each in view.placed if each.keyspace == REDIS)
        wishes = wishes_in(0, view, next(placed, simple(copies)))
        for group, spans in spans_by_group(wishes):
            member = self._join(group)
            if member is not None:
                runs = tuple((first, last, 0) for first, last in spans)
                member.log.hold_on(Holding(runs))
        self._map_owners()

    def _keyspaces_changed(self) -> None:
        """Join the groups that are to open the ranges of new keyspaces."""
        self._starts.clear()
        self._placed = None
        if not self.is_on:
            return
        known, self._beginnings = self._beginnings, {}
        for number, epoch, replication, view, spans in self._keyspaces.beginnings():
            if epoch == 1 and view.is_switching:
                continue  # See `after_rounds`.
            openings = known.get((number, epoch))
            if openings is None:
                wishes = within(spans, wishes_in(number, view, replication))
                openings = {
                    group.id: Open(number, epoch, own)
                    for group, own in spans_by_group(wishes)
                    if self._join(group) is not None
                }
            self._beginnings[number, epoch] = openings
        self._list_steps()
        for id_ in self._steps:
            self._hurry(self.members[id_])

    def _list_steps(self) -> None:
        """Note what groups have to log of themselves: keyspaces that begin, or were dropped."""
        steps: dict[int, Step] = {}
        for id_, member in self.members.items():
            holding = member.log.holding
            own = [(first, last) for first, last, _ in holding.own]
            gone = [
                (number * LEAVES + first, number * LEAVES + last)
                for number, (first, last) in by_keyspace(own)
                if self._keyspaces.is_gone(number)
            ]
            beginnings = self._to_open(member)
            if beginnings:
                steps[id_] = beginnings[0]
            elif gone:
                steps[id_] = Forget(tuple(gone))
        self._steps = steps

    def _to_open(self, member: Member) -> list[Open]:
        """List the ranges that a group is to open as their first, or their first that is left."""
        taken, id_ = member.log.holding.taken, member.group.id
        return [
            openings[id_]
            for (number, epoch), openings in self._beginnings.items()
            if taken.get(number, 0) < epoch
            and id_ in openings
            and not self._keyspaces.is_gone(number)
        ]

    def held(self) -> list[Span]:
        """List the ranges that groups of this node have, or are to open."""
        return [
            span
            for member in self.members.values()
            for spans in (
                member.log.holding.spans,
                member.log.opening,
                *(each.spans for each in self._to_open(member)),
            )
            for span in spans
        ]

    def _hurry(self, member: Member) -> None:
        """Run a group's next step at its leader; elect one if there was none ever."""
        member.need()
        if member.lead is not None:
            member.lead.look()
        elif not member.log.term and member.group.members[0] == self._services.self_id:
            self.parts[member.group.id].election.stand()

    def _next_step(self, member: Member) -> Step | None:
        return self._steps.get(member.group.id)

    def start(self) -> None:
        """Begin to lead and to follow."""
        if self.is_on and self._beat is None:
            self._beat = self._env.set_timer(BEAT_MS, self._on_beat)

    def stop(self) -> None:
        """Stop the beat."""
        if self._beat is not None:
            self._beat.cancel()

    @property
    def journal(self) -> Journal:
        """What brings the groups' entries into the rows."""
        return self._context.journal

    @property
    def is_held_up(self) -> bool:
        """Whether the store lacks rows that were agreed on.

        They wait for the disk, or, after a start, for a leader to find that they were chosen.
        """
        if self._behind:
            self._behind = [
                (log, last) for log, last in self._behind if log.applied < last <= log.last
            ]
        return bool(self._behind) or self._context.journal.is_held_up

    @property
    def led(self) -> int:
        """How many groups this node leads."""
        return sum(member.lead is not None for member in self.members.values())

    def _tables(self, numbers: Iterable[int]) -> Iterator[tuple[int, bytes]]:
        """Yield the tables of keyspaces; for each of these those of a keyspace not known yet."""
        names = {self._keyspaces.name_of(number): number for number in numbers}
        schema = self._services.schema
        for id_ in self._store.tables():
            table = schema.table_by_id(id_)
            if table is None and id_ != LOG_TABLE_ID and not schema.is_dropped(id_):
                yield from ((number, id_) for number in numbers)
            elif table is not None and table.keyspace in names:
                yield names[table.keyspace], id_

    def _join(self, group: Group) -> Member | None:
        """Return this node's part in a group, which may be new; None where it has none."""
        if not self.is_on:  # This disk's life is not known yet.
            return None
        if not group.has(self._services.self_id, self.life):
            self._foreign[group.id] = True
            return None
        member = self.members.get(group.id)
        if member is None:
            self.members[group.id] = member = Member(self._context, group)
            self.parts[group.id] = Part(member)
            name = RECORD + group.id.to_bytes(8, "big")
            if self._context.journal.state(name) is None:
                self._context.journal.put(name, msgspec.msgpack.encode(group))
        return member

    def _wake(self, peer: NodeId, group: int) -> Part | None:
        """Return this node's part in a group at rest; ask who is in one never heard of."""
        if not self.is_on or group in self._foreign:
            return None
        record = self._context.journal.state(RECORD + group.to_bytes(8, "big"))
        if record is None:
            self._env.send(peer, pack_control(MessageType.GROUP_MEET, group, Meet()))
            return None
        self._join(msgspec.msgpack.decode(record, type=Group))
        return self.parts.get(group)

    # ------------------------------------------------------------------ who has what

    def owner_of(self, prefix: bytes) -> Member | None:
        """Return this node's part in the group that has a partition, as far as it knows."""
        table = prefix[:TABLE_SIZE]
        start = self._starts.get(table)
        if start is None:
            found = self._services.schema.table_by_id(table)
            number = None if found is None else self._keyspaces.number_of(found.keyspace)
            if number is None:
                return None
            start = self._starts[table] = number * LEAVES
        leaf = (prefix[TABLE_SIZE] << 8 | prefix[TABLE_SIZE + 1]) >> LEAF_SHIFT
        return self._owners.of(start + leaf)

    def _map_owners(self) -> None:
        self._owners = Owners(self.members.values())
        self._is_in_place = None

    def _moved(self, member: Member) -> None:
        self.counters.moves += 1
        self._map_owners()
        self._list_steps()
        self.incoming.opened(member.log.holding.taken)
        if member.lead is not None:
            member.lead.moved()

    def _has_rows(self, opening: Open) -> bool:
        """Return whether this node has all rows of an opening, up to the seal."""
        if opening.source < NUMBERS_MAX:  # There are none.
            return True
        if (opening.source, opening.sealed) in self.incoming.held:
            return True
        source = self.members.get(opening.source)
        if source is None or opening.chosen is not None:
            return False
        source.apply()
        self._context.journal.write()
        leaving = source.log.holding.leaving
        return leaving is not None and leaving.sealed == opening.sealed

    def claims(self, table: bytes, first: int, last: int) -> bool:
        """Return whether a group needs some leaves of a table here, whoever is a replica."""
        found = self._services.schema.table_by_id(table)
        number = None if found is None else self._keyspaces.number_of(found.keyspace)
        if number is None:
            return False
        if self._context.journal.is_held_up:  # What is given up is not on disk yet.
            return True
        needed = self.incoming.spans()
        for member in self.members.values():
            needed += [*member.log.holding.spans, *member.log.opening]
        first, last = number * LEAVES + first, number * LEAVES + last
        return any(start <= last and first <= end for start, end in needed)

    # ------------------------------------------------------------------ from rounds to groups

    def after_rounds(self) -> list[tuple[Group, tuple[Span, ...]]]:
        """List the groups that take over what rounds decided before, and which ranges each."""
        view, redis = self._ring.view, self._services.schema.keyspace(REDIS)
        if not view.is_switching or redis is None:
            return []
        known = view.epoch, self._keyspaces.state()
        if self._after_rounds[0] != known:
            # Their members are those who took part in the rounds.
            wishes = wishes_in(0, replace(view, lives=()), redis.replication)
            for number, epoch, replication, first, _ in self._keyspaces.beginnings():
                if epoch == 1 and first.is_switching:
                    wishes += wishes_in(number, replace(first, lives=()), replication)
            self._after_rounds = known, spans_by_group(wishes)
        return self._after_rounds[1]

    def owed_by_rounds(self) -> list[tuple[Member, tuple[Span, ...]]]:
        """List the groups of this node that have yet to take ranges from rounds, and which."""
        owed = []
        for group, spans in self.after_rounds():
            member = self._join(group)
            left = () if member is None else without(spans, member.log.holding.from_rounds)
            if member is not None and left:
                owed.append((member, left))
                self._hurry(member)
        return owed

    def is_over(self, table: bytes) -> bool:
        """Return whether groups decide a table's partitions by now, and rounds do no more."""
        found = self._services.schema.table_by_id(table) if self.is_on else None
        return found is not None and self.decides(found)

    def number_of(self, keyspace: str) -> int | None:
        """Return a keyspace's number; None while groups do not agree on it."""
        return self._keyspaces.number_of(keyspace)

    def hold(self, opening: Open) -> None:
        """Note that this node has all rows of an opening."""
        self.incoming.hold(opening)

    # ------------------------------------------------------------------ who is to have what

    def replications(self) -> dict[int, Replication]:
        """Return how keyspaces are placed, by number."""
        schema = self._services.schema
        return {
            number: keyspace.replication
            for number, name in self._keyspaces.names()
            if (keyspace := schema.keyspace(name)) is not None
        }

    def _look_at_ring(self) -> None:
        """Work out where ranges are wished, when the ring or the keyspace has changed."""
        view, replications = self._ring.view, self.replications()
        if self._placed == (view.epoch, replications):
            return
        self._placed = view.epoch, replications
        self._is_in_place = None
        self._foreign.clear()
        self._asking.ring_changed()
        wishes: list[Wish] = []
        for number, replication in replications.items():
            wishes += wishes_in(number, view, replication)
        self._wishes = Wishes(wishes)
        self._list_steps()
        self._look_at_lives(view)

    def _look_at_lives(self, view: RingView) -> None:
        """Heed which disks were lost, and have the ring know this node's."""
        own = self._services.self_id
        over = self._context.over
        over.update(view.over)
        self._ever_members.update(dict.fromkeys(self._ring.members))
        if over.get(own, -1) >= self.life:  # It was away, and the others went on without it.
            self._begin_life()
        for member in self.members.values():
            member.count()
        if self.life <= over.get(own, -1) + 1:
            self._accepts_loss = False
        if self._accepts_loss or dict(view.lives or ()).get(own, 0) != self.life:
            now_ns = self._env.now_ns()
            self._placed = None  # Until the ring knows it.
            if now_ns - self._reborn_ns > ASK_AGAIN_MS * _MS:
                self._reborn_ns = now_ns
                self._reborn(self.life, self._accepts_loss)

    def _is_gone(self, node: NodeId, life: int) -> bool:
        """Return whether a node never comes back with the disk that it had in one of its lives."""
        lives = dict(self._ring.view.lives or ())
        return life < lives.get(node, 0) or node not in self._ring.members

    def _is_stranded(self, member: Member) -> bool:
        """Return whether a group has lost its majority for good, but after its ranges had left.

        This member may never learn from the log that they have, and nothing is lost that an
        operator would accept. It would hold up every purge, and its node could never leave.
        """
        log, group = member.log, member.group
        if log.opening or not (log.holding.spans or log.last > log.applied):
            return False
        if self._ring.view.change is not None:
            return False
        # Only a change that was done shows that ranges have reached groups without this node.
        # After one that was given up, this may be their last copy.
        if not (
            self._saw_change_done
            or self._wishes.are_at(self._services.self_id, log.holding.spans)
        ):
            return False
        gone = sum(
            node in self._ever_members and self._is_gone(node, life)  # Else it may be joining.
            for node, life in zip(group.members, group.lives, strict=True)
        )
        return len(group.members) - gone < member.majority and self.is_in_place()

    def accept_loss(self) -> None:
        """Accept the loss of what only this node's former disk knew, so that its groups go on."""
        if self.is_on and self.life:
            self._accepts_loss = True
            self._placed = None

    def _wished_elsewhere(self, member: Member) -> tuple[Group, tuple[Span, ...]] | None:
        return self._wishes.elsewhere(member)

    def brings_rows(self, keyspace: str) -> bool:
        """Return whether all rows of a keyspace pass to new replicas with its groups' ranges.

        Elsewhere there may be plain tables, and groups that have not begun.
        """
        return self.is_on and keyspace == REDIS

    def is_in_place(self) -> bool:
        """Return whether this node's groups have all that the ring wishes them to have."""
        if not self.is_on:
            return True
        self._look_at_ring()
        if self._is_in_place is None:
            self._is_in_place = self._wishes.are_met_at(self._services.self_id, self._owners)
        return self._is_in_place

    def percent_arrived(self) -> int:
        """Return how much of the Redis ranges that a ring change brings here has arrived."""
        redis = self._services.schema.keyspace(REDIS)
        if redis is None:
            return 100
        here = [*self.held(), *self.incoming.arrived()]
        own, token_map = self._services.self_id, self._ring.token_map
        return percent_arrived(own, token_map, redis.replication, here)

    def missed(self) -> list[NodeId]:
        """List the dead members of groups that have ranges here, and too few members to decide."""
        is_alive = self._services.liveness.is_alive
        missed: dict[NodeId, None] = {}
        for member in self.members.values():
            dead = [node for node in member.others if not is_alive(node)]
            left = 1 + len(member.others) - len(dead)
            if left < member.majority and member.log.holding.spans:
                missed.update(dict.fromkeys(dead))
        return list(missed)

    def lacks(self) -> list[Lack]:
        """List the nodes that lack committed writes of this node's groups."""
        now_ns = self._env.now_ns()
        backlogs = [part.backlog for part in self.parts.values()]
        return by_node(
            lack for each in backlogs for lack in each.lacks(now_ns, self._is_reachable)
        )

    def _is_reachable(self, node: NodeId) -> bool:
        return node not in self._context.unlinked and self._services.liveness.is_alive(node)

    def is_logged(self, instant: int) -> bool:
        """Return whether a log here still has an entry of up to an instant: a member may lack it."""
        return any(member.log.oldest <= instant for member in self.members.values())

    def holds_nothing(self) -> bool:
        """Return whether no group needs this node any more."""
        return not any(member.is_needed or member.lead for member in self.members.values())

    # ------------------------------------------------------------------ asking

    def decides(self, table: Table) -> bool:
        """Return whether groups agree on a table."""
        return table.id != LOG_TABLE_ID

    def run(self, table: Table, question: Question) -> bool:
        """Run a program by its group; False: its table has none."""
        if table.id in self._starts:  # They have decided it before.
            self._asking.run(question)
            return True
        services = self._services
        keyspace = services.schema.keyspace(table.keyspace)
        if keyspace is None or not self.decides(table):
            return False
        if self._keyspaces.number_of(keyspace.name) is not None:
            self._asking.run(question)
            return True

        def begun(failure: RequestRefused | RequestFailed | None) -> None:
            services.in_flight -= 1
            if failure is None:
                self._asking.run(question)
            else:
                question.done(Overloaded(f"{failure.text}: nothing was done, retry later"))

        services.in_flight += 1
        self._keyspaces.begin(keyspace, begun)
        return True

    def places_in(self, table: Table, extent: tuple[bytes, bytes]) -> list[bytes]:
        """Return a place in each group's part of the rows between two keys; none: not theirs.

        Ranges with the same former and the same next replicas pass from group to group together.
        """
        keyspace = self._services.schema.keyspace(table.keyspace)
        if keyspace is None or not self.decides(table):
            return []
        token_map = self._ring.token_map
        place = extent[0].ljust(PREFIX_HEAD_SIZE, b"\0")[:PREFIX_HEAD_SIZE]
        places: dict[object, bytes] = {}
        while place < extent[1]:
            token = token_of_key(place)
            replicas = token_map.replicas(token, keyspace.replication)
            sides = token_map.sides(token, keyspace.replication)
            places.setdefault((replicas, sides), place)
            end = token_map.bounds(token)[1]
            if end == TOKEN_MAX:
                break
            place = prefix_of(table.id, end + 1, b"")
        return list(places.values())

    def are_replicas(self, prefix: bytes, members: bytes) -> bool:
        """Return whether those who decide in a group, in order, are a partition's replicas now.

        Only then has each quorum of these, by which rows are read, one that has what the group
        had applied. While the ring changes, quorums of the old and of the new ones are read.
        """
        schema, token_map = self._services.schema, self._ring.token_map
        table = schema.table_by_id(prefix[:TABLE_SIZE])
        keyspace = None if table is None else schema.keyspace(table.keyspace)
        if keyspace is None:
            return False
        token = token_of_key(prefix)
        sides = token_map.sides(token, keyspace.replication)
        replicas = token_map.replicas(token, keyspace.replication)
        known = (replicas,) if sides is None else (sides.old, sides.new)
        return any(b"".join(sorted(each)) == members for each in known)

    def link_up(self, peer: NodeId) -> None:
        """Messages can be sent to a peer from now on."""
        self._context.unlinked.pop(peer, None)

    def link_down(self, peer: NodeId) -> None:
        """The link to a peer broke."""
        self._context.unlinked.setdefault(peer, self._env.now_ns())
        self._asking.link_down(peer)

    def on_ask(self, peer: NodeId, message: bytes) -> None:
        """Take a program, if this node leads the group that has its key."""
        asked = unpack_ask(message)
        if self._attempts.admit(asked):
            self._take_ask(peer, asked)

    def _take_ask(self, peer: NodeId, asked: Asked) -> None:
        if asked.program.held is not None:  # It was read for another leader, or too long ago.
            asked = asked._replace(program=asked.program._replace(held=None))
        member = self.owner_of(asked.program.prefix)
        if member is not None and member.lead is not None:
            member.lead.add(peer, asked)
        else:
            leader = None if member is None else member.leader
            self._answer(peer, asked, Reply.ELSEWHERE, leader or b"")

    def _answer(self, peer: NodeId, asked: Asked, reply: Reply, rest: bytes) -> None:
        stamp = asked.id[0]
        if peer == self._services.self_id:
            self._asking.take(peer, stamp, asked.attempt, reply, rest)
        else:
            kind = MessageType.GROUP_ANSWER
            self._env.send(peer, ANSWER.pack(kind, stamp, asked.attempt, reply) + rest)

    def on_answer(self, peer: NodeId, message: bytes) -> None:
        """Hear what came of a program."""
        self._asking.on_answer(peer, message)

    # ------------------------------------------------------------------ ticks and beats

    def _end_tick(self) -> None:
        """Apply what was chosen, begin what comes next, and write it all at once."""
        due = self._context.due
        self._context.due = {}
        try:
            for member in due:
                member.apply()
                if member.lead is not None:
                    member.lead.go()
            self._asking.alone.go()
        except CorruptData:  # The store has noted it: this node is about to begin anew.
            self._context.journal.is_broken = True
            for member in list(self.members.values()):
                member.end_lead()
        self._context.journal.write()

    def _is_at_rest(self, member: Member) -> bool:
        """Return whether a group has nothing to do, no entries, and all else in the store."""
        log = member.log
        return not (member.is_needed or log.cut < log.last or self._context.journal.is_held_up)

    def _send_beats(self, now_ns: int) -> None:
        self._told_ns = now_ns
        told: dict[NodeId, list[bytes]] = {}
        for member in self.members.values():
            if member.lead is not None:
                for node in member.others:
                    told.setdefault(node, []).append(member.lead.part_of_beat())
        head = BEAT.pack(MessageType.GROUP_BEAT, 0)
        for node, parts in told.items():
            self._env.send(node, head + b"".join(parts))

    def _keep_leading(self) -> None:
        """Repeat the last beat: else each new leader would be deposed over the same program."""
        now_ns = self._env.now_ns()
        if now_ns - self._told_ns > 2 * BEAT_MS * _MS:
            self._send_beats(now_ns)
            self._env.flush()

    def _on_beat(self) -> None:
        self._beat = self._env.set_timer(BEAT_MS, self._on_beat)
        self._look_at_ring()
        now_ns = self._env.now_ns()
        # A node that stood still has yet to read what others said meanwhile: it judges who is
        # silent at its next beat.
        is_late = now_ns - self._beaten_ns > 2 * BEAT_MS * _MS
        self._beaten_ns = now_ns
        self._judges = judges = not (is_late and self._judges)
        for id_ in self._steps:
            self.members[id_].need()
        self._attempts.beat(self._context.clock.last_us)
        for part in list(self.parts.values()):
            member = part.member
            member.log.tidy()
            part.backlog.update(now_ns, self._is_reachable)
            lead = member.lead
            if lead is None:
                if now_ns - member.heard_ns > STRANDED_MS * _MS and self._is_stranded(member):
                    member.dissolve()
                if judges:
                    part.election.look(now_ns)
                if now_ns - member.heard_ns > AT_REST_MS * _MS and self._is_at_rest(member):
                    del self.members[member.group.id], self.parts[member.group.id]
                continue
            lead.beat(now_ns)
        self._send_beats(now_ns)
        if judges:
            self._asking.beat(now_ns)
