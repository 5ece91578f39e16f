"""A stream has every write that began after it was reported as enabled (CORRECTNESS 36)."""

from functools import partial

import pytest

from anel.data.dynamodb_rows import KEYSPACE, stored_name
from anel.data.token import murmur3_token, prefix_of
from anel.doors.aws.dynamodb import deletion
from anel.doors.aws.dynamodb import evaluator as dynamodb
from anel.doors.cql.conditional import evaluator as cql
from anel.doors.kit.changes import outbox
from anel.doors.kit.changes.relay import Relay
from anel.doors.kit.changes.tables import streamed, streams_of
from anel.doors.kit.ring import Ring
from anel.errors import InvalidRequest, Overloaded
from anel.internode.messages import MessageType
from anel.node.schema_fence import SchemaFence
from anel.raft.leading.schema_check import SchemaCheck
from anel.raft.member import Member
from anel.simulation.doors import backend_of
from anel.simulation.world import MS
from tests.kit.aws import definition
from tests.kit.links import nothing, of_kind
from tests.kit.ring import WAIT_MS
from tests.process.kit.evidence import by_length
from tests.simulation.seeds import seeds
from tests.simulation.stream_storm import DeletionStorm, Streamed, StreamRing, StreamStorm

pytestmark = pytest.mark.sim

AWAY = 2
ALTER = "ALTER TABLE app.table0 WITH change_topic = true"


@pytest.mark.parametrize("seed", seeds(by_length(3, 200)))
def test_streams_that_are_enabled_during_cuts_and_restarts_lack_nothing(seed):
    assert StreamStorm(seed).run() == []


async def do_nothing(*_):
    pass


@pytest.mark.parametrize("seed", seeds(by_length(2, 200)))
def test_the_stream_of_a_table_that_is_deleted_amid_faults_lacks_nothing(seed, monkeypatch):
    if seed % 2:  # As if every writer's node died just after its answer.
        monkeypatch.setattr(Relay, "publish", do_nothing)
    assert DeletionStorm(seed).run() == []


def test_the_storm_of_deletions_notices_outboxes_that_are_not_relayed(monkeypatch):
    monkeypatch.setattr(Relay, "publish", do_nothing)
    monkeypatch.setattr(deletion, "relay_all", do_nothing)
    assert any("lacks" in it for seed in range(20) for it in DeletionStorm(seed).run())


class Scenario(StreamRing):
    """A ring with one table of each kind."""

    def __init__(self, nodes=3, copies=3):
        super().__init__(nodes, copies=copies)
        self.create_tables()
        self.world.run(2_000)

    def leave(self, *indexes):
        """Cut some nodes off until they count as dead. They stay deaf after their return."""
        self.apart, self.deaf = set(indexes), set(indexes)
        dead = {self.ids[index] for index in indexes}
        assert self.world.run(WAIT_MS, lambda: set(self.node(0).membership.dead) == dead)

    def come_back(self):
        self.apart = set()
        nodes = [each.node for each in self.ring.living()]
        assert self.world.run(WAIT_MS, lambda: not any(it.membership.dead for it in nodes))

    def keep_from_leading(self, index):
        self.delays = of_kind(MessageType.GROUP_VOTE, source=index)

    def enable_all(self):
        for table in self.tables:
            self.sdk.wait(partial(self.enable, table, 0))

    def write_all(self, through, count=8):
        """Write keys of all groups in each way; return how many requests were acknowledged."""
        answers = []

        async def put(table, form):
            answers.append(await self.put(table, through, form))

        for table in self.tables:
            for form in range(count):
                self.sdk.start(partial(put, table, form))
        assert self.world.run(WAIT_MS, lambda: len(answers) == count * len(self.tables))
        return sum(answers)

    def stored(self, table, index=0):
        name = stored_name(table.name) if table.keyspace == KEYSPACE else table.name
        return self.node(index).schema.table(table.keyspace, name)

    def is_aware(self, index):
        return any(streams_of(self.stored(table, index)) for table in self.tables)


def a_coordinator_returns():
    scenario = Scenario()
    scenario.leave(AWAY)
    scenario.enable_all()
    assert all(table.is_enabled for table in scenario.tables)
    scenario.keep_from_leading(AWAY)
    scenario.come_back()
    assert scenario.write_all(AWAY) == 16
    assert not scenario.is_aware(AWAY)
    return scenario


def a_node_that_returns_is_elected():
    scenario = Scenario()
    scenario.leave(AWAY)
    scenario.enable_all()
    scenario.come_back()
    members = [
        it for it in scenario.node(AWAY).groups.members.values() if it.log.ownership.owned
    ]
    scenario.world.run(WAIT_MS, lambda: any(it.lead for it in members))
    assert not scenario.is_aware(AWAY)
    scenario.write_all(AWAY)
    return scenario


def a_whole_group_is_cut_off():
    scenario = Scenario(copies=1)
    scenario.leave(AWAY)
    scenario.enable_all()
    assert scenario.write_all(AWAY)
    return scenario


def ranges_move_to_a_node_that_has_not_heard():
    scenario = Scenario(copies=1)
    scenario.delays = lambda _, __, message: message[0] == MessageType.GROUP_OPEN
    scenario.start_enabler(new := scenario.ring.add())
    assert scenario.world.run(
        WAIT_MS, lambda: scenario.delayed and scenario.ring.machines[new].serves
    )
    scenario.world.run(2_000)
    scenario.deaf = {new}
    scenario.enable_all()
    assert all(table.is_enabled for table in scenario.tables)
    scenario.deliver()
    scenario.world.run(3_000)
    assert not scenario.is_aware(new)
    scenario.write_all(new, 32)
    return scenario


def trust_the_payload(patch):
    for evaluator in (dynamodb, cql):
        patch.setattr(evaluator, "current_table", lambda _: None)


def lead_without_asking(patch):
    patch.setattr(SchemaCheck, "is_current", lambda *_: True)


def skip_the_fence(patch):
    patch.setattr(SchemaFence, "fence", lambda _, __, done: done(None))


def open_with_any_schema(patch):
    patch.setattr(Member, "shares_schema", lambda *_: True)


SCENARIOS = {
    a_coordinator_returns: trust_the_payload,
    a_node_that_returns_is_elected: lead_without_asking,
    a_whole_group_is_cut_off: skip_the_fence,
    ranges_move_to_a_node_that_has_not_heard: open_with_any_schema,
}


@pytest.mark.parametrize("play", SCENARIOS)
def test_no_write_misses_its_stream(play):
    assert play().complaints() == []


@pytest.mark.parametrize(("play", "plant"), SCENARIOS.items())
def test_a_planted_bug_is_caught(play, plant, monkeypatch):
    plant(monkeypatch)
    lacking = {it.split()[3] for it in play().complaints() if " lacks " in it}
    assert lacking == {"dynamodb.table0", "app.table0"}


def test_a_stream_is_enabling_while_keys_have_no_leader_and_then_ends_that_by_itself():
    scenario = Scenario(copies=1)
    scenario.leave(AWAY)
    scenario.enable_all()
    items, rows = scenario.tables
    assert scenario.sdk.wait(partial(scenario.status, items, 1)) == "ENABLING"
    described = scenario.sdk.wait(
        partial(scenario.aws, 1, "DescribeTable", TableName=items.name)
    )
    assert described["Table"]["TableStatus"] == "UPDATING"
    (stream,) = streams_of(scenario.stored(rows))
    refusal = scenario.sdk.wait(partial(scenario.cql, 1, ALTER))
    assert isinstance(refusal, Overloaded)
    assert "is not on yet: some keys of the table have no leader" in refusal.text
    assert not any(streamed(scenario.stored(table)) for table in scenario.tables)
    scenario.deaf = set()
    scenario.come_back()
    assert scenario.world.run(
        WAIT_MS, lambda: all(streamed(scenario.stored(it, 1)) for it in scenario.tables)
    )
    assert scenario.sdk.wait(partial(scenario.status, items, 1)) == "ENABLED"
    assert streamed(scenario.stored(rows, 1)).stream.id == stream.id


def test_a_topic_is_turned_on_before_the_first_write_to_its_keyspace():
    scenario = StreamRing()
    scenario.insist("CREATE TABLE app.table0 (p text PRIMARY KEY) WITH serial = true")
    scenario.insist(ALTER)
    assert streamed(scenario.node(1).schema.table("app", "table0"))


def test_a_node_that_has_not_heard_neither_deletes_a_partition_nor_replaces_the_topic():
    scenario = Scenario()
    scenario.insist(
        "CREATE TABLE app.wide (p text, c int, PRIMARY KEY (p, c)) WITH serial = true"
    )
    scenario.leave(AWAY)
    scenario.insist(alter := "ALTER TABLE app.wide WITH change_topic = true")
    streams = streams_of(scenario.node(0).schema.table("app", "wide"))
    scenario.keep_from_leading(AWAY)
    scenario.come_back()
    refusal = scenario.sdk.wait(
        partial(scenario.cql, AWAY, "DELETE FROM app.wide WHERE p = 'w1'")
    )
    assert isinstance(refusal, InvalidRequest)
    assert "has a change topic" in refusal.text
    scenario.sdk.wait(partial(scenario.cql, AWAY, alter))
    assert streams_of(scenario.node(AWAY).schema.table("app", "wide")) == streams


def test_a_deleting_table_takes_no_write_from_a_node_that_has_not_heard(monkeypatch):
    async def fail(*_):
        raise Overloaded("planted")

    scenario = Scenario()
    scenario.enable_all()
    table = scenario.tables[0]

    def ask(through, operation, **request):
        return scenario.sdk.wait(
            partial(scenario.aws, through, operation, TableName=table.name, **request)
        )

    scenario.leave(AWAY)
    with monkeypatch.context() as patch:
        patch.setattr(deletion, "keep_stream", fail)
        assert ask(0, "DeleteTable")["TableDescription"]["TableStatus"] == "DELETING"
    assert ask(0, "DescribeTable")["Table"]["TableStatus"] == "DELETING"
    assert (
        ask(0, "UpdateTable", DeletionProtectionEnabled=True).code == "ResourceInUseException"
    )
    assert ask(0, "PutItem", Item={"p": {"S": "w"}}).code == "ResourceNotFoundException"
    scenario.keep_from_leading(AWAY)
    scenario.come_back()
    assert not any(
        scenario.sdk.wait(partial(scenario.put, table, AWAY, form)) for form in range(2)
    )
    scenario.deaf = set()
    scenario.node(1).jobs.start(deletion.TableDeleter(Ring(backend_of(scenario.node(1)))))
    assert scenario.world.run(WAIT_MS, lambda: scenario.stored(table) is None)
    assert scenario.sdk.wait(partial(scenario.status, table, 1)) == "DISABLED"


class Deletion(DeletionStorm):
    """A table with a stream on three nodes, whose writers die before they relay."""

    def __init__(self, patch):
        StreamRing.__init__(self)
        self.table = Streamed(KEYSPACE, "table0")
        stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        self.sdk.succeed("CreateTable", definition("table0", StreamSpecification=stream))
        assert self.sdk.wait(partial(self.put, self.table, 0))
        self.world.run(2_000)
        patch.setattr(Relay, "publish", do_nothing)
        patch.setattr(outbox, "_DUE_AFTER_MS", WAIT_MS)  # So the sweeper does not help.
        self.table.is_enabled = True
        self.tables.append(self.table)

    def delete(self, through, end_fault, patch):
        """Delete the table; a fault lasts until its streams are kept, or the request gives up."""
        keep_stream = deletion.keep_stream

        async def keep_after_fault(*arguments):
            end_fault()
            await self.sdk.sleep(500)
            await keep_stream(*arguments)

        patch.setattr(deletion, "keep_stream", keep_after_fault)
        self.sdk.wait(partial(self.aws, through, "DeleteTable", TableName=self.table.name))
        end_fault()
        assert self.world.run(WAIT_MS, partial(self._is_gone, self.table))


def test_a_deposed_leader_hides_no_outbox_from_a_deletion(monkeypatch):
    scenario = Deletion(monkeypatch)
    stored = scenario.node(0).schema.table(KEYSPACE, scenario.table.name)
    prefix = prefix_of(stored.id, murmur3_token(b"w1"), b"w1")
    old = next(it for it in range(3) if scenario.node(it).leadership.leader_of(prefix))
    unaware, step_down = list(scenario.node(old).groups.members.values()), Member.step_down
    monkeypatch.setattr(
        Member, "step_down", lambda it: None if it in unaware else step_down(it)
    )
    kinds = {it for it in MessageType if it.name.startswith("GROUP_")}
    scenario.loses = lambda *link: old in link[:2] and link[2][0] in kinds
    scenario.world.run(5_000)
    assert scenario.sdk.wait(partial(scenario.put, scenario.table, (old + 1) % 3))

    def end_fault():
        unaware.clear()
        scenario.heal()

    scenario.delete(old, end_fault, monkeypatch)
    assert scenario.complaints() == []


def test_a_deletion_waits_for_a_write_that_is_not_committed_yet(monkeypatch):
    scenario = Deletion(monkeypatch)
    scenario.delays = lambda _, __, it: it[0] == MessageType.GROUP_APPEND and b'"S":"w1"' in it
    scenario.sdk.start(partial(scenario.put, scenario.table, 0))
    assert scenario.world.run(WAIT_MS, lambda: scenario.delayed)

    def end_fault():
        scenario.delays = nothing
        while scenario.delayed:
            scenario.world.transmit(*scenario.delayed.pop(0))

    scenario.world.schedule(700 * MS, end_fault)  # Before the write's timeout.
    scenario.delete(0, end_fault, monkeypatch)
    assert scenario.complaints() == []
    assert scenario.table.promised == ["w1"]


@pytest.mark.parametrize("apart_ms", [2, 10, 40])
def test_tables_that_are_deleted_side_by_side_are_gone_when_the_requests_return(apart_ms):
    """The drop of one lowers the version of the schema, for which the others may wait."""
    scenario, names, left = StreamRing(), [f"table{it}" for it in range(8)], []
    stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    for name in names:
        scenario.sdk.succeed("CreateTable", definition(name, StreamSpecification=stream))

    async def delete(through, name):
        await scenario.aws(through, "DeleteTable", TableName=name)
        left.append(scenario.node(through).schema.table(KEYSPACE, name) and name)

    for number, name in enumerate(names):
        scenario.sdk.start(partial(delete, number % 3, name))
        scenario.world.run(apart_ms)
    assert scenario.world.run(WAIT_MS, lambda: len(left) == len(names))
    assert not any(left)
