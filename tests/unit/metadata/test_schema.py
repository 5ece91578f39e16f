"""The schema book: changes reach every node, meet, and are refused where rows would be lost."""

from collections.abc import Callable
from types import SimpleNamespace

import pytest

from anel.data import row
from anel.data.mutation import one_row, prefix_of
from anel.data.replication import Replication
from anel.data.schema import schema_bytes, schema_view
from anel.data.schema.built_in import RANK_CHOSEN
from anel.data.schema.schema import (
    REDIS_TABLE_ID,
    Column,
    TableDefinition,
)
from anel.data.schema.schema_state import TableState
from anel.env import NodeId, short
from anel.errors import (
    AlreadyExists,
    InvalidRequest,
    NotReady,
    RequestFailed,
    RequestRefused,
    Unconfirmed,
    UnknownFormat,
    UnknownTable,
)
from anel.internode.messages import REPLY, MessageType, pack_control, request_of
from anel.metadata.schema import META, Agreed, Known, SchemaBook
from anel.metadata.schema_changes import Done
from anel.simulation.world import World
from anel.storage.memory import MemoryStore
from tests.kit.nodes import RingNode, node_id, view_of
from tests.kit.shared_log import SharedLog

Outcome = RequestRefused | RequestFailed | None
TABLE = TableDefinition((Column("k", "blob", "partition"), Column("v", "blob")))


class SchemaNode(RingNode):
    """A node with a schema book, too."""

    def __init__(
        self,
        world: World,
        number: int,
        store: MemoryStore | None = None,
        entries: list[bytes] | None = None,
    ) -> None:
        super().__init__(world, number, store)
        self.away = []
        self.moved: list[tuple[str, Replication]] = []  # Keyspaces whose copies were to move.
        self.book = SchemaBook(
            self.env,
            self.store,
            self.requests,
            self.ring,
            is_alive=lambda peer: peer not in self.away,
            now=self.env.wall_us,
        )
        log = SharedLog(self.env, self.id, [] if entries is None else entries, self.book.apply)
        self.book.connect(log, log, place=self._move_copies)
        self.handlers |= {
            MessageType.SCHEMA_PUSH: self.book.on_schema_push,
            MessageType.SCHEMA_PULL: self.book.on_schema_pull,
            MessageType.SCHEMA_AGREED: self.book.on_schema_agreed,
        }

    def _move_copies(self, name: str, replication: Replication, done: Done) -> None:
        self.moved.append((name, replication))
        done(None)

    def put(self, table: bytes, key: bytes = b"k") -> None:
        value = row.encode([row.cell(b"v", b"1", 1)])
        self.store.apply(one_row(1, prefix_of(table, 0, key), b"\x04", value))


class Town:
    """Some nodes in one world, and the outcomes of what their clients asked."""

    def __init__(self, count: int, replication: int | None = None) -> None:
        self.world = World(seed=1)
        entries: list[bytes] = []
        self.nodes = [SchemaNode(self.world, k, entries=entries) for k in range(count)]
        for node in self.nodes:
            node.attach()
            for other in self.nodes:
                node.env.learn(other.id, other.env.address)
            node.ring.adopt(view_of(count))
            node.book.found_redis(replication)
        self.world.run(100)

    def ask(self, *questions: Callable[..., None]) -> list[Outcome]:
        """Run DDL calls at once; give their outcomes in order."""
        outcomes: dict[int, Outcome] = {}
        for index, question in enumerate(questions):

            def done(outcome: Outcome, index: int = index) -> None:
                assert index not in outcomes
                outcomes[index] = outcome

            question(done=done)
        assert self.world.run(60_000, until=lambda: len(outcomes) == len(questions))
        return [outcomes[index] for index in range(len(questions))]

    def digests(self) -> list[str]:
        return sorted({node.book.digest for node in self.nodes})

    def agree(self, number: int, gossiped: str) -> list[bool]:
        """Tell of which other nodes one says that they know as much, after old gossip."""
        book = self.nodes[number].book
        others = [node for node in self.nodes if node.number != number]
        return [book.digest_of(node.id, gossiped) == book.digest for node in others]

    def create(
        self, number: int, name: str, factor: int = 1, **settings: bool
    ) -> Callable[..., None]:
        book = self.nodes[number].book
        return lambda done: book.create_keyspace(name, factor, done=done, **settings)


@pytest.fixture
def town() -> Town:
    return Town(3)


def test_an_answer_that_cannot_be_read_confirms_nothing(town: Town) -> None:
    later = town.nodes[2]

    def answer_in_an_unknown_form(peer: NodeId, message: bytes) -> None:
        kind = MessageType.SCHEMA_PUSH | REPLY
        later.env.send(peer, pack_control(kind, request_of(message), Known(b"\x7f")))

    later.handlers[MessageType.SCHEMA_PUSH] = answer_in_an_unknown_form
    (outcome,) = town.ask(town.create(0, "shop"))
    assert isinstance(outcome, Unconfirmed)
    assert short(later.id) in str(outcome)


def test_a_refusal_spreads_the_change_of_another_node_that_it_rests_on(town: Town) -> None:
    maker, _, third = town.nodes
    maker.away.append(third.id)
    assert town.ask(town.create(0, "shop")) == [None]
    assert third.book.keyspace("shop") is None
    (outcome,) = town.ask(town.create(1, "shop"))
    assert isinstance(outcome, AlreadyExists)
    assert third.book.keyspace("shop") is not None


def test_every_node_makes_the_same_redis_keyspace(town: Town) -> None:
    assert len(town.digests()) == 1
    for node in town.nodes:
        keyspace = node.book.keyspace("redis")
        assert keyspace is not None
        assert keyspace.replication_factor == 3
        assert node.book.table("redis", "data") is node.book.table_by_id(REDIS_TABLE_ID)


def test_a_chosen_factor_of_redis_holds_whatever_the_number_of_nodes() -> None:
    town = Town(3, replication=2)
    keyspace = town.nodes[0].book.keyspace("redis")
    assert keyspace is not None
    assert keyspace.replication_factor == 2
    assert town.nodes[0].env.wall_us() > RANK_CHOSEN


def test_a_keyspace_reaches_every_node_before_its_client_is_answered(town: Town) -> None:
    assert town.ask(town.create(1, "shop", 3, first_copy=True)) == [None]
    assert len(town.digests()) == 1
    for node in town.nodes:
        shop = node.book.keyspace("shop")
        assert shop is not None
        assert (shop.replication_factor, shop.first_copy) == (3, True)
        assert [keyspace.name for keyspace in node.book.keyspaces()] == ["redis", "shop"]


def test_the_schema_is_read_again_at_the_next_start(town: Town) -> None:
    town.ask(town.create(0, "shop"))
    node = town.nodes[1]
    again = SchemaNode(World(1), 1, node.store.reopen())
    assert again.ring.load()
    again.book.load()
    assert again.book.digest == node.book.digest
    assert again.ring.view == node.ring.view


def test_a_schema_of_an_unknown_format_is_refused(town: Town) -> None:
    node = town.nodes[0]
    node.store.put_meta(META, b"\xff")
    with pytest.raises(UnknownFormat, match="255"):
        node.book.load()


def test_a_name_that_exists_is_refused(town: Town) -> None:
    town.ask(town.create(0, "shop"))
    (outcome,) = town.ask(town.create(2, "shop"))
    assert isinstance(outcome, AlreadyExists)


def test_of_two_clients_that_create_one_name_differently_at_once_one_is_told(
    town: Town,
) -> None:
    outcomes = town.ask(town.create(0, "shop", 1), town.create(1, "shop", 2))
    assert outcomes[0] is None
    assert isinstance(outcomes[1], AlreadyExists)
    town.world.run(1_000)
    assert len(town.digests()) == 1
    shop = town.nodes[2].book.keyspace("shop")
    assert shop is not None
    assert shop.replication_factor == 1


def test_of_two_clients_that_create_the_same_at_once_one_is_told_that_it_is_there(
    town: Town,
) -> None:
    outcomes = town.ask(town.create(0, "shop", 2), town.create(1, "shop", 2))
    assert [type(outcome) for outcome in outcomes] == [type(None), AlreadyExists]


def test_of_two_tables_created_differently_at_once_one_client_is_told(town: Town) -> None:
    town.ask(town.create(0, "shop"))
    other = TableDefinition(TABLE.columns[:1])
    books = [node.book for node in town.nodes]
    outcomes = town.ask(
        lambda done: books[0].change(
            "create table shop.cart",
            lambda schema, at: schema.create_table("shop", "cart", TABLE, at),
            done,
        ),
        lambda done: books[1].change(
            "create table shop.cart",
            lambda schema, at: schema.create_table("shop", "cart", other, at),
            done,
        ),
    )
    assert outcomes[0] is None
    assert isinstance(outcomes[1], AlreadyExists)
    table = books[2].table("shop", "cart")
    assert table is not None
    assert table.columns == TABLE.columns
    (again,) = town.ask(
        lambda done: books[2].change(
            "create table shop.cart",
            lambda schema, at: schema.create_table("shop", "cart", TABLE, at),
            done,
        )
    )
    assert isinstance(again, AlreadyExists)


def test_a_node_that_was_away_learns_the_schema_from_a_digest(town: Town) -> None:
    away = town.nodes[2]
    for node in town.nodes[:2]:
        town.world.cut(node.id, away.id)
        town.world.cut(away.id, node.id)
        node.away.append(away.id)
    assert town.ask(town.create(0, "shop")) == [None]
    assert away.book.keyspace("shop") is None
    town.world.heal()
    away.book.heard(town.nodes[0].id, town.nodes[0].book.digest)
    away.book.heard(town.nodes[0].id, town.nodes[0].book.digest)
    town.world.run(100)
    assert away.book.keyspace("shop") is not None
    assert away.env.sent[MessageType.SCHEMA_PULL] == 1


def test_a_pull_whose_answer_was_lost_is_repeated(town: Town) -> None:
    away = town.nodes[2]
    for node in town.nodes[:2]:
        town.world.cut(node.id, away.id)
        node.away.append(away.id)
    town.ask(town.create(0, "shop"))
    away.book.heard(town.nodes[0].id, town.nodes[0].book.digest)
    town.world.run(20_000)
    assert away.book.keyspace("shop") is None
    assert 2 <= away.env.sent[MessageType.SCHEMA_PULL] <= 5
    town.world.heal()
    town.world.run(10_000)
    assert away.book.keyspace("shop") is not None


def test_equal_digests_ask_nothing(town: Town) -> None:
    one, other, _ = town.nodes
    one.book.heard(other.id, other.book.digest)
    assert MessageType.SCHEMA_PULL not in one.env.sent


def test_a_client_is_told_which_living_node_did_not_confirm(town: Town) -> None:
    town.world.cut(node_id(0), node_id(2))
    (outcome,) = town.ask(town.create(0, "shop"))
    assert isinstance(outcome, RequestFailed)
    assert node_id(2)[:4].hex() in str(outcome)
    assert node_id(1)[:4].hex() not in str(outcome)


def test_replication_above_the_number_of_nodes_is_refused(town: Town) -> None:
    book = town.nodes[0].book
    outcomes = town.ask(
        town.create(0, "shop", 4), lambda done: book.alter_keyspace("redis", 4, done=done)
    )
    assert [type(outcome) for outcome in outcomes] == [InvalidRequest, InvalidRequest]


def test_first_copy_changes_while_rows_are_held(town: Town) -> None:
    town.nodes[1].put(REDIS_TABLE_ID)
    book = town.nodes[0].book
    change = lambda done: book.alter_keyspace("redis", first_copy=True, done=done)  # noqa: E731
    assert town.ask(change) == [None]
    redis = town.nodes[2].book.keyspace("redis")
    assert redis is not None
    assert (redis.first_copy, redis.replication_factor) == (True, 3)


def test_what_does_not_exist_is_not_changed(town: Town) -> None:
    book = town.nodes[0].book
    outcomes = town.ask(
        lambda done: book.alter_keyspace("none", 1, done=done),
        lambda done: book.change(
            "drop keyspace none", lambda schema, _: schema.drop_keyspace("none"), done
        ),
        lambda done: book.change(
            "drop table redis.none", lambda schema, _: schema.drop_table("redis", "none"), done
        ),
        lambda done: book.change(
            "create table none.t",
            lambda schema, at: schema.create_table("none", "t", TABLE, at),
            done,
        ),
    )
    kinds = [type(outcome) for outcome in outcomes]
    assert kinds == [UnknownTable] * 4


def test_a_dropped_table_leaves_no_row_and_comes_back_empty_under_another_id(
    town: Town,
) -> None:
    books = [node.book for node in town.nodes]
    town.ask(town.create(0, "shop"))
    town.ask(
        lambda done: books[0].change(
            "create table shop.cart",
            lambda schema, at: schema.create_table("shop", "cart", TABLE, at),
            done,
        )
    )
    first = books[1].table("shop", "cart")
    assert first is not None
    town.nodes[2].put(first.id)
    town.ask(
        lambda done: books[1].change(
            "drop table shop.cart", lambda schema, _: schema.drop_table("shop", "cart"), done
        )
    )
    assert town.nodes[2].store.summary(first.id).rows == 0
    assert books[2].table_by_id(first.id) is None
    assert books[2].is_dropped(first.id)
    town.ask(
        lambda done: books[1].change(
            "create table shop.cart",
            lambda schema, at: schema.create_table("shop", "cart", TABLE, at),
            done,
        )
    )
    second = books[2].table("shop", "cart")
    assert second is not None
    assert second.id != first.id
    town.ask(
        lambda done: books[0].change(
            "drop keyspace shop", lambda schema, _: schema.drop_keyspace("shop"), done
        )
    )
    assert books[2].is_dropped(second.id)
    assert books[2].table("shop", "cart") is None


def test_a_truncation_is_kept(town: Town) -> None:
    node = town.nodes[0]
    node.book.truncated(REDIS_TABLE_ID, 77)
    node.book.truncated(REDIS_TABLE_ID, 33)
    node.book.truncated(bytes(16), 99)
    again = SchemaNode(World(1), 0, node.store.reopen())
    again.book.load()
    table = again.book.table_by_id(REDIS_TABLE_ID)
    assert table is not None
    assert table.truncated_at == 77


def test_a_node_without_a_ring_takes_no_change() -> None:
    node = SchemaNode(World(1), 0)
    outcomes: list[Outcome] = []
    node.book.change(
        "drop keyspace shop", lambda schema, _: schema.drop_keyspace("shop"), outcomes.append
    )
    assert [type(outcome) for outcome in outcomes] == [NotReady]


def test_the_answer_waits_until_the_change_is_on_disk_here_and_there(town: Town) -> None:
    waiting: list[Callable[[], None]] = []
    for node in town.nodes[:2]:
        node.store.sync = waiting.append
    outcomes: list[Outcome] = []
    town.nodes[0].book.create_keyspace("shop", 1, done=outcomes.append)
    town.world.run(1_000)
    assert town.nodes[1].book.keyspace("shop") is not None
    for sync in waiting:
        assert outcomes == []
        sync()
        town.world.run(1_000)
    assert (len(waiting), outcomes) == (2, [None])


def test_a_broken_link_ends_the_wait_for_a_node(town: Town) -> None:
    waiting: list[Callable[[], None]] = []
    town.nodes[2].store.sync = waiting.append
    outcomes: list[Outcome] = []
    town.nodes[0].book.create_keyspace("shop", 1, done=outcomes.append)
    town.world.run(100)
    assert outcomes == []
    town.nodes[2].kill()
    town.world.run(100)
    assert isinstance(outcomes[0], RequestFailed)
    assert town.nodes[2].id[:4].hex() in str(outcomes[0])


def test_who_has_synced_a_change_is_known_everywhere_before_gossip_tells(town: Town) -> None:
    before = town.nodes[0].book.digest
    assert town.ask(town.create(1, "shop")) == [None]
    town.world.run(10)
    assert [town.agree(number, before) for number in range(3)] == [[True, True]] * 3
    assert town.nodes[0].book.digest != before


def test_a_node_that_misses_the_agreement_hears_of_it_by_gossip(town: Town) -> None:
    del town.nodes[2].handlers[MessageType.SCHEMA_AGREED]
    before = town.nodes[0].book.digest
    assert town.ask(town.create(1, "shop")) == [None]
    town.world.run(10)
    assert town.agree(0, before) == [True, True]
    assert town.agree(2, before) == [False, False]
    after = town.nodes[0].book.digest
    assert town.agree(2, after) == [True, True]


def test_a_node_that_did_not_answer_is_not_said_to_agree(town: Town) -> None:
    before = town.nodes[0].book.digest
    town.nodes[2].store.sync = lambda _: None
    town.ask(town.create(1, "shop"))
    town.world.run(10)
    assert town.agree(0, before) == [True, False]


def test_gossip_of_what_was_never_known_here_is_later_than_any_agreement(town: Town) -> None:
    town.ask(town.create(1, "shop"))
    town.world.run(10)
    first, second = (node.book for node in town.nodes[:2])
    told = Agreed(first.digest, [town.nodes[1].id])
    town.nodes[1].store.sync = lambda _: None
    second.create_keyspace("news", 1, done=lambda _: None)
    assert first.digest_of(town.nodes[1].id, second.digest) == second.digest
    town.nodes[0].kill()  # Its question is not answered.
    first.heard(town.nodes[1].id, second.digest)
    message = pack_control(MessageType.SCHEMA_AGREED, 0, told)
    first.on_schema_agreed(town.nodes[2].id, message)  # On its way for long.
    assert first.digest_of(town.nodes[1].id, second.digest) == second.digest


def test_a_node_that_came_back_is_believed_itself(town: Town) -> None:
    before = town.nodes[0].book.digest
    town.ask(town.create(1, "shop"))
    town.world.run(10)
    book = town.nodes[0].book
    book.came_back(town.nodes[2].id)
    assert book.digest_of(town.nodes[2].id, before) == before
    town.ask(town.create(1, "news"))
    town.world.run(10)
    book.heard(town.nodes[2].id, before)  # It lost its disk, and what it synced.
    assert book.digest_of(town.nodes[2].id, before) == before


def test_nobody_claims_to_have_synced_what_it_learned_while_it_synced(town: Town) -> None:
    waiting: list[Callable[[], None]] = []
    behind = town.nodes[2]
    behind.store.sync = waiting.append
    town.nodes[1].book.create_keyspace("shop", 1, done=lambda _: None)
    town.world.run(10)
    synced = town.nodes[1].book.digest
    behind.book.truncated(REDIS_TABLE_ID, 77)
    waiting.pop(0)()
    town.world.run(10)
    assert behind.book.digest != synced
    assert town.nodes[1].book.digest == synced
    assert town.agree(1, "") == [True, True]  # Of what it had synced; not of the truncation.


def test_digests_of_the_past_are_bounded(monkeypatch: pytest.MonkeyPatch, town: Town) -> None:
    monkeypatch.setattr("anel.metadata.schema.PAST_MAX", 3)
    for name in "abcdef":
        town.ask(town.create(0, name))
    assert len(town.nodes[1].book.past) == 3
    assert town.nodes[1].book.digest in town.nodes[1].book.past


def test_a_change_builds_and_encodes_only_its_own_table(monkeypatch) -> None:
    town = Town(2)
    book = town.nodes[0].book

    def create(name: str) -> None:
        def change(schema, stamp):
            return schema.create_table("app", name, TABLE, stamp)

        assert town.ask(lambda done: book.change("create", change, done)) == [None]

    calls = []
    build, encoder = schema_view._table, schema_bytes._encoder

    def encode(value):
        if isinstance(value, TableState):
            calls.append(value)
        return encoder.encode(value)

    monkeypatch.setattr(schema_view, "_table", lambda *a: calls.append(a) or build(*a))
    monkeypatch.setattr(schema_bytes, "_encoder", SimpleNamespace(encode=encode))
    town.ask(town.create(0, "app"))
    for number in range(40):
        create(f"t{number}")
    calls.clear()
    create("last")
    assert 0 < len(calls) <= 5  # The entry; and at each node, the table and its bytes.
    assert len(town.digests()) == 1
