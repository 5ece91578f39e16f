"""What a simulated ring does as its disks fill: it warns, refuses to grow, and purges early."""

import re
from functools import partial

import pytest

from anel.config import Resp
from anel.coordinator.batches.batch import LoggedBatch
from anel.data import mutation, row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import TABLE_SIZE
from anel.doors.resp.acl.users import AclUsers
from anel.doors.resp.command_table import BY_NAME
from anel.doors.resp.layout import prefix_of_tag, suffix_of
from anel.doors.resp.opening import build_door
from anel.doors.resp.scripts.texts import ScriptTexts
from anel.errors import AnelError, InvalidRequest, NoSpace
from anel.internode.messages import MessageType
from anel.limits import DISK_HEADROOM_BYTES, HINT_REPLAY_IN_FLIGHT, LEAVES, MIB
from anel.node.disk_space import Level
from anel.node.health import disk_trend
from anel.programs.program import Language, Outcome, Program
from anel.runtime.admin.disks import disk_warnings
from anel.runtime.host.door_backend import DoorBackend
from anel.runtime.host.languages import teach_scripts
from anel.security.logins import Logins
from anel.simulation.ring import Parts
from anel.simulation.workloads.cql_clients import CREATE, PARTS, CqlClients
from anel.storage.summary import after
from anel.storage.syncer import ImmediateSyncer
from tests.kit.redis_doors import Doors
from tests.kit.ring import WholeRing
from tests.simulation.scenarios.bugs.plain_ring import PlainRing
from tests.unit.doors.resp.fake_node import FakeConnection, pack

PLENTY, SHORT, FULL, NOTHING = (DISK_HEADROOM_BYTES * n // 4 for n in (400, 6, 3, 0))
GOSSIP_MS = 3_000


class Disks:
    """Gives each node a disk whose free space the test sets."""

    def __init__(self):
        self.free = {}
        self.parts = Parts(prepare=self._prepare)

    def _prepare(self, node):
        node.purging.settle_us = 0
        node.store.free_bytes = partial(self.free.get, node.settings.node, PLENTY)

    def leave_free(self, ring, *sizes):
        self.free.update(
            zip((each.settings.node for each in ring.ring.machines), sizes, strict=False)
        )
        ring.world.run(GOSSIP_MS, lambda: False)


@pytest.fixture
def disks():
    return Disks()


@pytest.fixture
def ring(disks):
    ring = Doors(ring={"parts": disks.parts})
    ring.ask(0, "SET kept value", "RPUSH jobs a b c")
    return ring


def is_refused(ring, *commands):
    return "OOM Q12" in str(ring.ask(0, *commands))


def test_a_short_disk_is_a_problem_and_refuses_nothing(ring, disks):
    assert ring.world.run(GOSSIP_MS, lambda: not ring.node(0).health.findings())
    disks.leave_free(ring, SHORT, SHORT, SHORT)
    assert "is short of disk space" in ring.node(0).health.findings()[0].text
    assert ring.ask(0, "SET new value") == "OK"


def test_a_disk_that_fills_steadily_is_forecast(ring, disks, monkeypatch):
    monkeypatch.setattr(disk_trend, "_REACH", 100)
    for second in range(0, 400, GOSSIP_MS // 1000):
        disks.leave_free(ring, PLENTY - second * MIB)
    [warning] = disk_warnings(ring.node(1))
    assert "mostly because of files that are not the ring's data" in warning
    minutes = int(re.search(r"will be full in about (\d+) minutes", warning)[1])
    assert minutes == pytest.approx(((PLENTY - DISK_HEADROOM_BYTES) / MIB - 400) / 60, rel=0.05)


def test_full_disks_refuse_growth_and_nothing_else_until_there_is_room(ring, disks):
    disks.leave_free(ring, FULL, FULL, PLENTY)
    assert "writes that add data are refused" in ring.node(2).health.findings()[0].text
    assert (
        ring.node(2).health.verdict().effect == "writes that add data are refused for all keys"
    )
    assert is_refused(ring, "SET new value")
    assert is_refused(ring, "MULTI", "SET new value", "SET other value", "EXEC")
    assert ring.ask(1, "EXISTS new other") == "0"
    assert ring.ask(1, "GET kept") == "value"
    assert ring.ask(1, "HSET unacked tag message") == "1"  # As a Celery worker does.
    assert ring.ask(1, "EXPIRE kept 100") == "1"
    assert ring.ask(1, "LMOVE jobs active LEFT LEFT") == "a"
    assert ring.ask(1, "MULTI", "SET new value", "DEL new", "EXEC") == ["OK", "1"]
    assert ring.ask(1, "DEL kept jobs") == "2"
    disks.leave_free(ring, PLENTY, PLENTY)
    assert ring.ask(0, "SET new value") == "OK"


def knows_nothing_of_disks(payload, _rows, moment):
    at = moment.timestamp
    cell = row.cell(b"v", payload, at) if payload else row.row_deletion(at, at)
    return Outcome(b"done", ((suffix_of(b"key"), row.encode([cell])),))


@pytest.mark.parametrize("way", ["alone", "bundled", "locked"])
def test_a_door_that_knows_nothing_of_full_disks_can_shrink_but_not_grow(disks, way):
    ring = Doors(ring={"parts": disks.parts, "group_layout": "per-set", "bundles": True})
    for index in range(3):
        ring.node(index).programs.register_evaluator(Language.EXTERNAL, knows_nothing_of_disks)
    node, serial = ring.node(0), ConsistencyLevel.SERIAL
    table = node.schema.table("redis", "data")

    def is_written(value):
        one, other = (
            Program(
                Language.EXTERNAL,
                prefix_of_tag(table.id, tag),
                (suffix_of(b"key"),),
                value,
                True,
            )
            for tag in (b"one", b"other")
        )
        ends = []
        if way in ("bundled", "locked"):
            start = partial(
                node.transactions.run,
                table.id,
                [one, other],
                all,
                ends.append,
                has_vetoes=way == "bundled",
            )
        else:
            start = partial(node.programs.run, table, one, serial, serial, ends.append)
        node.env.post(start)
        assert ring.world.run(10_000, lambda: bool(ends))
        assert isinstance(ends[0], NoSpace) or not isinstance(ends[0], AnelError)
        return not isinstance(ends[0], NoSpace)

    assert is_written(b"value")
    disks.leave_free(ring, FULL, FULL, FULL)
    assert not is_written(b"longer value")
    assert is_written(b"less")
    assert is_written(b"")
    assert not is_written(b"value")
    assert bool(node.transactions.counters.bundled) == (way == "bundled")


@pytest.mark.parametrize("database", [0, 1])
def test_celerys_keys_grow_on_full_disks_unless_the_setting_names_others(ring, disks, database):
    def grows(key):
        return not is_refused(ring, f"SELECT {database}", f"RPUSH {key} element")

    disks.leave_free(ring, FULL, FULL, FULL)
    celerys = ["unacked", "app:unacked_index", "unacked_mutex", "app:_kombu.binding.celery"]
    assert all(map(grows, celerys))
    assert not any(map(grows, ["unacked:1", "taken:1"]))
    for index in range(3):
        settings = Resp(keys_allowed_when_full=["taken:*"])
        teach_scripts(ring.node(index), None, ScriptTexts(), settings)
    assert grows("taken:1")
    assert not any(map(grows, [*celerys, "not-taken:1"]))


def test_a_value_too_large_for_the_headroom_is_refused_before_it_is_logged(ring, monkeypatch):
    for number in range(3):
        monkeypatch.setattr(ring.node(number).store, "has_room", lambda size: size < 4 * MIB)
    assert is_refused(ring, f"SET large {'v' * 2 * MIB}")
    assert ring.ask(0, f"SET large {'v' * MIB}") == "OK"


def test_a_deletion_does_not_write_a_large_value_again(ring):
    ring.ask(0, ["SET", "large", "x" * 100_000])
    leader, written = ring.node(0), []
    write = leader.store.write

    def note(records, states, **options):
        written.extend(len(value or b"") for _, value in records)
        write(records, states, **options)

    leader.store.write = note
    assert ring.ask(0, "DEL large") == "1"
    ring.world.run(GOSSIP_MS, lambda: False)
    assert 0 < max(written) < 1_000


def test_rows_for_which_a_follower_has_no_room_end_up_equal(ring):
    ring.ask(0, ["SET", "large", "x" * 100_000], ["SET", "doomed", "x" * 100_000])
    ring.world.run(GOSSIP_MS, lambda: False)
    stores = [ring.node(index).store for index in range(3)]
    stores[1].has_room = lambda _: False
    assert ring.ask(0, "EXPIRE large 100", "EXPIRE doomed 100") == "1"
    assert ring.world.run(GOSSIP_MS, lambda: len(stores[1].large.waiting) == 2)
    assert ring.ask(1, "DEL doomed", "PERSIST large") == "1"
    ring.world.run(GOSSIP_MS, lambda: False)
    table = ring.prefix[:TABLE_SIZE]
    assert len({tuple(each.page(table, after(table), 99, MIB).records) for each in stores}) == 1
    del stores[1].has_room
    stores[1].page(table, after(table), 99, MIB)
    assert len({each.summary(table).span(0, LEAVES - 1) for each in stores}) == 1


@pytest.mark.parametrize("copies", [1, 3])
def test_redis_is_refused_growth_with_one_copy_and_with_three(disks, copies):
    ring = WholeRing(3, replication=copies, rows=0, parts=disks.parts)
    node, env = ring.node(0), ring.ring.machines[0].env
    logins = Logins(env, node.roles, ImmediateSyncer())
    users = AclUsers(logins, BY_NAME, env.random.randbytes)
    client = FakeConnection(door=build_door(DoorBackend(node, env, logins), users, Resp()))

    def call(command):
        client.session.receive(pack(command.split()))
        assert ring.world.run(10_000, lambda: bool(client.written))
        return client.take()

    assert call(b"SET kept value") == b"+OK\r\n"
    disks.leave_free(ring, FULL, FULL, FULL)
    for key in range(8):  # On every node.
        assert call(b"SET %d value NX" % key).startswith(b"-OOM Q12")
        assert call(b"SET %d value" % key).startswith(b"-OOM Q12")
        assert call(b"EXISTS %d" % key) == b":0\r\n"
    assert call(b"DEL kept") == b":1\r\n"
    disks.leave_free(ring, PLENTY, PLENTY, PLENTY)
    assert call(b"SET new value NX") == b"+OK\r\n"


def test_an_exhausted_node_gets_its_rows_by_repair_which_warns_once(disks, caplog):
    ring = WholeRing(3, parts=disks.parts)
    disks.leave_free(ring, PLENTY, PLENTY, NOTHING)
    ring.write(b"new")
    ring.world.run(30_000, lambda: False)
    assert ring.node(0).hints.kept == 0  # No deletion would free their space.
    warnings = [each for each in caplog.messages if each.startswith("could not repair")]
    assert 0 < len(warnings) <= 4  # For two pairs of nodes, at either end.
    disks.leave_free(ring, PLENTY, PLENTY, PLENTY)
    assert ring.world.run(30_000, lambda: ring.node(2).rows() == ring.node(0).rows())


def batch_writer(ring, level=ConsistencyLevel.QUORUM):
    cql = CqlClients(ring.ring, level)
    for text in CREATE:
        ring.outcome(partial(cql.run, ring.ring.machines[0], text.replace("%d", "3")))
    return cql


def kept_for_others(ring):
    return [len(ring.node(index).batches) + ring.node(index).hints.count for index in range(3)]


@pytest.mark.parametrize("level", [ConsistencyLevel.QUORUM, ConsistencyLevel.ANY])
@pytest.mark.parametrize("is_replayed", [False, True], ids=["finished", "replayed"])
def test_logged_batches_do_not_pile_up_for_an_exhausted_node(
    disks, monkeypatch, level, is_replayed
):
    ring = WholeRing(3, rows=0, parts=disks.parts)
    cql = batch_writer(ring, level)
    rows = ring.node(2).rows()
    disks.leave_free(ring, PLENTY, PLENTY, NOTHING)
    if is_replayed:
        monkeypatch.setattr(LoggedBatch, "_write", lambda _: None)
    for machine in ring.ring.machines:
        cql.batch(machine)
    ring.world.run(15_000, lambda: False)
    assert [ring.node(index).rows() - rows for index in range(3)] == [3 * PARTS, 3 * PARTS, 0]
    assert kept_for_others(ring) == [0, 0, 0]
    disks.leave_free(ring, PLENTY, PLENTY, PLENTY)
    assert ring.world.run(30_000, lambda: ring.node(2).rows() == rows + 3 * PARTS)


def test_a_logged_batch_stays_until_a_majority_has_room_for_it(disks, monkeypatch):
    ring = WholeRing(3, rows=0, parts=disks.parts)
    cql = batch_writer(ring)
    monkeypatch.setattr(LoggedBatch, "_write", lambda _: None)
    cql.batch(ring.ring.machines[0])
    disks.leave_free(ring, PLENTY, NOTHING, NOTHING)
    ring.world.run(15_000, lambda: False)
    assert kept_for_others(ring) == [0, 1, 1]
    disks.leave_free(ring, PLENTY, PLENTY, NOTHING)
    assert ring.world.run(15_000, lambda: kept_for_others(ring) == [0, 0, 0])


class Rows:
    """A ring of three with a table of wide partitions, which is used through the first node."""

    def __init__(self, disks):
        self.ring = WholeRing(3, rows=0, parts=disks.parts)
        self.cql = batch_writer(self.ring)

    def run(self, text, level=None):
        run = partial(self.cql.run, self.ring.ring.machines[0], text, level=level)
        outcome = self.ring.outcome(run)
        assert not isinstance(outcome, Exception), outcome
        return outcome

    def insert(self, p, c=0, a="small", level=None):
        self.run(f"INSERT INTO storm.t (p, c, a) VALUES ({p}, {c}, '{a}')", level)

    def on(self, index):
        node = self.ring.node(index)
        table = node.schema.table("storm", "t").id
        return node.store.page(table, after(table), 9_999, 99 * MIB).records

    def reach(self, condition):
        return self.ring.world.run(90_000, condition)


@pytest.fixture
def rows(disks):
    return Rows(disks)


@pytest.mark.parametrize("deletion", ["p = 1", "p = 1 AND c >= 0", "p = 1 AND c IN (0, 1)"])
def test_rows_that_an_exhausted_node_missed_are_purged_once_deleted(rows, disks, deletion):
    disks.leave_free(rows.ring, PLENTY, PLENTY, NOTHING)
    rows.insert(1, 0)
    rows.insert(1, 1, "large" * 2_000)
    rows.run(f"DELETE FROM storm.t WHERE {deletion}")
    rows.ring.node(0).disk_space.reclaim()
    assert rows.reach(lambda: not any(map(rows.on, range(3))))


@pytest.mark.parametrize("second", [PLENTY, NOTHING], ids=["roomy", "exhausted"])
def test_repair_brings_an_exhausted_node_the_deletions_beside_rows_that_it_refuses(
    rows, disks, second, monkeypatch
):
    for p in range(20):
        rows.insert(p, 1)
    rows.ring.ring.crash(2)
    monkeypatch.setattr(rows.ring.node(0).hints, "has_room", lambda *_: False)
    for p in range(20):
        rows.insert(p, 0)
        rows.run(f"DELETE FROM storm.t WHERE p = {p} AND c = 1")
    deletions = set(rows.on(0)[1::2])
    disks.leave_free(rows.ring, second, second, NOTHING)
    rows.ring.ring.start(2)
    assert rows.reach(lambda: set(rows.on(2)) == deletions)


def test_quorum_reads_go_on_while_one_exhausted_node_lags_behind_another(rows, disks):
    disks.leave_free(rows.ring, PLENTY, PLENTY, NOTHING)
    for p in range(20):
        rows.insert(p)
    disks.leave_free(rows.ring, NOTHING, NOTHING, NOTHING)
    for machine in rows.ring.ring.machines:
        for p in range(20):
            read = partial(rows.cql.run, machine, f"SELECT * FROM storm.t WHERE p = {p}")
            assert not isinstance(rows.ring.outcome(read), Exception)
    assert not rows.on(2)


def test_hints_that_a_node_has_no_room_for_leave_with_a_majoritys_word(rows, disks):
    rows.ring.ring.crash(2)
    rows.insert(1)
    assert rows.reach(lambda: rows.ring.node(0).hints.count == 1)
    disks.leave_free(rows.ring, PLENTY, PLENTY, NOTHING)
    rows.ring.ring.start(2)
    assert rows.reach(lambda: rows.ring.node(0).hints.count == 0)
    assert not rows.on(2)


@pytest.mark.parametrize("down", [(2,), (1, 2)])
def test_a_full_node_frees_the_hints_for_dead_nodes_that_a_majority_has(rows, disks, down):
    for index in down:
        rows.ring.ring.crash(index)
    rows.insert(1, level=ConsistencyLevel.ONE)
    hints = rows.ring.node(0).hints
    assert rows.reach(
        lambda: hints.count == len(down) == len(rows.ring.node(0).replica.room.dead)
    )
    disks.leave_free(rows.ring, FULL)
    rows.ring.world.run(10_000, lambda: False)
    assert hints.count == {1: 0, 2: 2}[len(down)]


def test_hints_that_nobody_can_take_are_sent_no_faster_for_being_many(rows, disks):
    rows.ring.ring.crash(1)
    rows.ring.ring.crash(2)
    for p in range(5 * HINT_REPLAY_IN_FLIGHT):
        rows.insert(p, level=ConsistencyLevel.ONE)
    disks.leave_free(rows.ring, PLENTY, PLENTY, NOTHING)
    rows.ring.ring.start(2)
    rows.ring.world.run(20_000, lambda: False)
    assert 0 < rows.ring.node(0).hint_replay.kept_back <= 25 * HINT_REPLAY_IN_FLIGHT
    disks.leave_free(rows.ring, PLENTY, PLENTY, PLENTY)
    assert rows.reach(lambda: not rows.ring.node(0).hints.kept_for(rows.ring.ids[2]))


def test_a_hint_from_before_a_purge_brings_no_row_back(rows, disks):
    rows.insert(1)
    [(key, value)] = rows.on(0)
    prefix = mutation.prefix_of_key(key)
    late = mutation.one_row(row.stamp_of(value), prefix, key[len(prefix) :], value)
    rows.run("DELETE FROM storm.t WHERE p = 1")
    rows.ring.node(0).disk_space.reclaim()
    assert rows.reach(lambda: not any(map(rows.on, range(3))))
    rows.ring.ring.crash(2)
    rows.ring.node(0).hints.keep(rows.ring.ids[2], late, for_any=True, done=None)
    assert rows.reach(lambda: bool(rows.ring.node(0).replica.room.dead))
    disks.leave_free(rows.ring, FULL)
    assert rows.reach(lambda: not rows.ring.node(0).hints.count)
    assert not rows.on(0)


def test_a_full_node_finds_the_deleted_end_of_a_large_partition(rows, disks):
    for c in range(200):
        rows.insert(1, c, "x" * (10 if c < 120 else 30_000))
    rows.ring.ring.crash(2)
    rows.run("DELETE FROM storm.t WHERE p = 1 AND c >= 120")
    disks.leave_free(rows.ring, FULL, FULL)
    assert rows.reach(lambda: sum(len(value) for _, value in rows.on(1)) < 30_000)


def test_the_wish_of_a_wrong_clock_hides_no_later_order(rows):
    rows.ring.ring.skew(1, 86_400_000_000)
    rows.ring.node(1).disk_space.reclaim()
    rows.ring.ring.skew(1, 0)
    rows.run("DELETE FROM storm.t WHERE p = 1")
    rows.ring.node(2).disk_space.reclaim()
    assert rows.reach(lambda: not any(map(rows.on, range(3))))


def test_a_refused_command_fails_alone_in_its_pipeline(ring, disks):
    disks.leave_free(ring, FULL, FULL, FULL)
    assert ring.ask(0, "LLEN jobs", ["RPUSH", "jobs", "x" * 9_000], "LPOP jobs") == "a"
    assert ring.ask(0, "LRANGE jobs 0 -1") == ["b", "c"]


@pytest.mark.parametrize("exhausted", range(3))
def test_one_exhausted_node_lags_and_catches_up_once_it_has_room(ring, disks, exhausted):
    disks.leave_free(ring, *(NOTHING if index == exhausted else PLENTY for index in range(3)))
    [node] = [each.node for each in ring.ring.machines if each.node.replica.room.is_exhausted]
    assert node.disk_space.own.level is Level.EXHAUSTED
    rows = node.rows()
    for index in range(3):
        assert ring.ask(index, f"SET new{index} value") == "OK"
        assert ring.ask((index + 1) % 3, f"GET new{index}") == "value"
    assert node.rows() == rows
    disks.leave_free(ring, PLENTY, PLENTY, PLENTY)
    assert ring.world.run(30_000, lambda: node.rows() == rows + 3)


@pytest.mark.parametrize("level", [ConsistencyLevel.ONE, ConsistencyLevel.QUORUM], ids=str)
@pytest.mark.parametrize("exhausted", range(3))
def test_no_read_asks_an_exhausted_replica_while_the_others_answer(exhausted, level):
    ring, asked = PlainRing(), set()
    ring.node(exhausted).store.free_bytes = lambda: NOTHING
    rooms = [ring.node(index).replica.room for index in range(3)]
    assert ring.world.run(GOSSIP_MS, lambda: all(room.exhausted for room in rooms))
    ring.write(b"new", through=(exhausted + 1) % 3)
    assert ring.ring.held(ring.ring.machines[exhausted], b"new") is None

    def note_read(_, to, message):
        if message[0] == MessageType.READ_ROW:
            asked.add(to)
        return False

    ring.loses = note_read
    for through in range(3):
        assert ring.get(b"new", level, through=through) == b"v2"
    assert asked
    assert exhausted not in asked


def test_a_full_leader_hands_over_before_it_is_exhausted(ring, disks):
    disks.free[ring.ids[0]] = FULL
    assert ring.world.run(10_000, lambda: ring.leaders() in ([1], [2]))
    disks.free.clear()
    assert ring.world.run(30_000, lambda: ring.leaders() == [0])


def test_the_status_names_a_dead_node_that_holds_up_the_purge(ring, disks):
    ring.ring.crash(2)
    disks.leave_free(ring, SHORT, SHORT)
    node = ring.ring.machines[0].node
    assert ring.world.run(30_000, lambda: "`anel remove`" in node.health.findings()[0].remedy)


def test_an_order_purges_long_before_the_next_turn(ring):
    ring.ask(0, "DEL kept", "DEL jobs")
    ring.world.run(30_000, lambda: False)
    assert ring.node(0).rows()
    ring.node(2).disk_space.reclaim()
    assert ring.world.run(60_000, lambda: not any(ring.node(n).rows() for n in range(3)))


def test_a_leave_that_does_not_fit_is_refused_with_the_figures(disks):
    ring = WholeRing(4, parts=disks.parts)
    disks.leave_free(ring, NOTHING, NOTHING, NOTHING)
    ring.world.run(10_000, lambda: False)
    leave = partial(ring.node(0).change_requests.leave, ring.ids[3])
    refusal = ring.outcome(leave)
    assert isinstance(refusal, InvalidRequest)
    assert "KiB of data, and has room for 0 B" in refusal.text
    disks.leave_free(ring, PLENTY, PLENTY, PLENTY)
    ring.ask(leave)


def test_a_full_ring_admits_a_node_only_if_that_has_room(disks):
    ring = WholeRing(3, parts=disks.parts)
    ring.world.run(10_000, lambda: False)
    disks.leave_free(ring, NOTHING, NOTHING, NOTHING)
    disks.free[b"%016d" % 4] = NOTHING
    small = ring.node(ring.ring.add())
    assert ring.world.run(30_000, lambda: small.refused is not None)
    assert "has room for 0 B" in str(small.refused)
    ring.ring.dismiss(3)
    ring.becomes(0, 1, 2, ring.ring.add())
    assert ring.has_all()
