"""Consumer groups request by request, through different nodes of one ring."""

import time
from collections import Counter
from concurrent.futures import Future

import pytest

from anel.doors.kafka.apis.groups import offset_requests
from anel.doors.kafka.apis.topics import CREATE_PARTITIONS
from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups import apis, lag, offsets, store
from anel.doors.kafka.logs.access import run_command
from anel.doors.kafka.topics import catalog
from anel.doors.kafka.topics.table_topics import TableTopics
from anel.doors.kit.ring import Ring
from anel.errors import Overloaded
from anel.flow import Flow
from anel.runtime.host.door_backend import DoorBackend
from anel.testing.local_ring import LocalRing
from tests.kit.kafka import Wire, checked, first_partition, with_retries
from tests.kit.kafka_groups import Member
from tests.process.kit.waiting import wait_until


@pytest.fixture
def group(request):
    return request.node.name


@pytest.mark.parametrize("version", apis.JOIN_GROUP.versions)
def test_members_on_two_nodes_rebalance_in_every_version(wire, other_wire, group, version):
    first, second = Member(wire, group).join_alone(), Member(other_wire, group)
    second_joined = second.send_join(version)
    wait_until(lambda: first.heartbeat(min(version, 4)) == Code.REBALANCE_IN_PROGRESS)
    assert [each["metadata"] for each in first.send_join(version)()["members"]] == [
        b"subscription"
    ] * 2
    joined = second_joined()
    assert (joined["generation_id"], joined["protocol_name"]) == (2, "range")
    assert (joined["leader"], joined["members"]) == (first.who["member_id"], [])
    second_synced = second.send_sync(version=min(version, 5))
    assert first.send_sync([(first, b"0"), (second, b"1")])()["assignment"] == b"0"
    assert second_synced()["assignment"] == b"1"
    checked(first.leave(min(version, 4)))
    assert second.heartbeat() == Code.REBALANCE_IN_PROGRESS


def test_the_first_rebalance_waits_for_more_members(wire, group):
    started = time.monotonic()
    Member(wire, group).join_alone()
    assert time.monotonic() - started > 0.49  # A lower bound, which no load can upset.


def test_a_waiting_join_ends_when_the_others_have_had_their_time(wire, other_wire, group):
    silent, newcomer = Member(wire, group), Member(other_wire, group)
    # It sends no SyncGroup, which could come too late on a busy machine.
    checked(silent.send_join(rebalance_timeout_ms=200)())
    joined = newcomer.send_join(rebalance_timeout_ms=200)()
    assert [each["member_id"] for each in joined["members"]] == [newcomer.who["member_id"]]
    assert silent.commit(wire.create(), 1)["error_code"] == Code.UNKNOWN_MEMBER_ID


@pytest.mark.parametrize("version", [8, 9])
def test_a_static_leader_that_restarts_is_told_that_it_leads(wire, group, version):
    old, new = Member(wire, group, "pod-0").join_alone(), Member(wire, group, "pod-0")
    joined = new.send_join(version)()
    told = [(each["member_id"], each["metadata"]) for each in joined["members"]]
    if version < 9:  # It could not be kept from assigning in vain.
        assert (joined["leader"], told) == (old.who["member_id"], [])
    else:
        assert (joined["leader"], joined["skip_assignment"]) == (new.who["member_id"], True)
        assert told == [(new.who["member_id"], b"subscription")]
    assert new.send_sync()()["assignment"] == b"all"
    rejoined = new.send_join(version)()  # As it does when partitions are added.
    assert (rejoined["generation_id"], rejoined["skip_assignment"]) == (2, False)


def test_a_static_member_keeps_its_assignment_across_a_restart(wire, other_wire, group):
    old, new = Member(wire, group, "pod-0").join_alone(), Member(other_wire, group, "pod-0")
    assert new.send_join()()["generation_id"] == 1
    assert new.send_sync()()["assignment"] == b"all"
    assert old.heartbeat() == Code.FENCED_INSTANCE_ID
    (member,) = new.describe()["members"]
    assert (member["group_instance_id"], member["client_id"]) == ("pod-0", "test")
    assert (member["client_host"], member["member_assignment"]) == ("/127.0.0.1", b"all")


@pytest.mark.parametrize(
    ("name", "change", "code"),
    [
        ("", {}, Code.INVALID_GROUP_ID),
        ("g" * 1025, {}, Code.INVALID_GROUP_ID),
        ("g", {"session_timeout_ms": 5_999}, Code.INVALID_SESSION_TIMEOUT),
        ("g", {"protocols": []}, Code.INCONSISTENT_GROUP_PROTOCOL),
        ("g", {"protocol_type": ""}, Code.INCONSISTENT_GROUP_PROTOCOL),
        ("g", {"protocols": [{"name": "p" * 250}]}, Code.INVALID_REQUEST),
        (
            "g",
            {"protocols": [{"name": "p", "metadata": bytes(9 << 20)}]},
            Code.GROUP_MAX_SIZE_REACHED,
        ),
    ],
    ids=range(7),
)
def test_a_bad_join_is_refused(wire, name, change, code):
    assert Member(wire, name).send_join(**change)()["error_code"] == code


@pytest.mark.parametrize("version", range(2, 8))
def test_offsets_are_kept_with_their_metadata(wire, other_wire, group, version):
    topic = wire.create(partitions=2)
    checked(Member(wire, group).commit(topic, 5, metadata="é", version=version))
    reader = Member(other_wire, group)
    found = [reader.committed(topic, index, version=version - 1) for index in (0, 1)]
    assert [(each["committed_offset"], each["metadata"]) for each in found] == [
        (5, "é"),
        (-1, ""),
    ]
    assert reader.all_committed() == {(topic, 0): (5, "é")}


def test_a_commit_is_refused_for_an_unknown_partition_or_long_metadata(wire, group):
    member, topic = Member(wire, group), wire.create()
    assert member.commit("missing", 1)["error_code"] == Code.UNKNOWN_TOPIC_OR_PARTITION
    assert member.commit(topic, 1, 1)["error_code"] == Code.UNKNOWN_TOPIC_OR_PARTITION
    assert (
        member.commit(topic, 1, 0, "m" * 4_097)["error_code"] == Code.OFFSET_METADATA_TOO_LARGE
    )
    assert member.describe()["group_state"] == "Dead"


def test_a_topic_that_is_made_again_has_no_offsets(wire, group):
    member, topic = Member(wire, group), wire.create()
    checked(member.commit(topic, 5))
    wire.delete(topic)
    wire.create(topic)
    assert (member.committed(topic)["committed_offset"], member.all_committed()) == (-1, {})


def test_many_offsets_are_written_read_and_deleted_in_slices(wire, group, monkeypatch):
    for module in (offset_requests, offsets, store):
        monkeypatch.setattr(module, "KAFKA_OFFSETS_SLICE", 2)
    member, topic = Member(wire, group), wire.create(partitions=8)
    partitions = [{"partition_index": n, "committed_offset": n} for n in range(8)]
    wire.ask(
        apis.OFFSET_COMMIT, **member.who, topics=[{"name": topic, "partitions": partitions}]
    )
    topics = [{"name": topic, "partitions": partitions[:3]}]
    checked(first_partition(wire.ask(apis.OFFSET_DELETE, group_id=group, topics=topics)))
    assert member.all_committed() == {(topic, n): (n, "") for n in range(3, 8)}
    checked(member.delete_group())
    assert member.all_committed() == {}


def test_a_deleted_group_is_dead_and_cannot_be_deleted_again(wire, other_wire, group):
    member = Member(wire, group).join_alone()
    checked(member.commit(wire.create(), 1))
    assert member.delete_group()["error_code"] == Code.NON_EMPTY_GROUP
    checked(member.leave())
    assert [member.delete_group()["error_code"] for _ in range(2)] == [0, 69]
    assert checked(Member(other_wire, group).describe())["group_state"] == "Dead"


def test_each_group_is_listed_by_its_coordinator_alone(ring, wire, monkeypatch):
    monkeypatch.setattr(store, "_PAGE_ROWS", 2)
    monkeypatch.setattr("anel.doors.kafka.cluster._SETTLING_MS", 0)
    names, topic = [f"listed-{n}" for n in range(8)], wire.create()
    for number, name in enumerate(names):
        member = Member(wire, name)
        checked((member.join_alone() if number % 2 else member).commit(topic, 1))
    found = wire.ask(apis.FIND_COORDINATOR, coordinator_keys=names)["coordinators"]
    for node in ring.nodes:
        own = [each["key"] for each in found if each["port"] == node.address("kafka")[1]]
        with Wire(node.address("kafka")) as connection:
            for states, expected in (([], names), (["stable"], names[1::2])):
                groups = connection.ask(apis.LIST_GROUPS, states_filter=states)["groups"]
                listed = [each["group_id"] for each in groups if each["group_id"] in names]
                assert listed == [name for name in own if name in expected]
    assert all(each["node_id"] >= 0 for each in found)


def test_each_node_lists_all_groups_for_a_while_after_a_node_went_or_came(
    long_node_timeouts, monkeypatch
):
    def listed(nodes):
        found = []
        for node in nodes:
            with Wire(node.address("kafka")) as connection:
                found += checked(connection.ask(apis.LIST_GROUPS))["groups"]
        return sorted(each["group_id"] for each in found)

    names = [f"listed-{n}" for n in range(8)]
    with LocalRing(3, store="memory") as ring:
        with Wire(ring.nodes[0].address("kafka")) as wire:
            topic = wire.create()
            for name in names:
                checked(Member(wire, name).commit(topic, 1))
        assert listed(ring.nodes) == names
        for change in (ring.nodes[2].stop, ring.restore):
            for node in ring.nodes[:2]:
                node.server.node.membership.changed_ns = None
            change()
            with_retries(lambda: listed(ring.nodes[:2]) == sorted(2 * names))
        monkeypatch.setattr("anel.doors.kafka.cluster._SETTLING_MS", 0)
        assert listed(ring.nodes) == names


def test_a_groups_lag_is_read_on_any_node(ring, wire, group):
    member, topic, deleted = Member(wire, group), wire.create(partitions=2), wire.create()
    wire.append(topic, b"a", b"b", b"c", index=1)
    for name, index in ((topic, 1), (deleted, 0)):
        checked(member.commit(name, 1, index))
    wire.delete(deleted)
    server, found = ring.nodes[1].server, Future()

    async def read():
        node = Ring(DoorBackend(server.node, server.running.env, server.running.logins))
        listed = [
            each for each in await store.Groups(node).listings() if each.group_id == group
        ]
        found.set_result(await lag.lags_of(node, TableTopics(node), listed))

    ring.nodes[1]._call(lambda: Flow(server.running.env, read))
    (lags,) = found.result(60)
    assert [(*each, each.offsets) for each in lags] == [
        (topic, 0, None, 0, 0, 0),
        (topic, 1, 1, 0, 3, 2),
    ]


def test_groups_share_the_reads_of_their_logs(ring, wire, group, monkeypatch):
    topic, broken = wire.create(partitions=2), wire.create()
    wire.append(topic, *[b"x"] * 9, index=1)
    for number in range(5):
        for index in range(2):
            checked(Member(wire, f"{group}-{number}").commit(topic, number, index))
    checked(Member(wire, f"{group}-4").commit(broken, 0))
    server, found, reads = ring.nodes[1].server, Future(), Counter()

    async def read():
        backend = Ring(DoorBackend(server.node, server.running.env, server.running.logins))
        topics = await catalog.read_topics(backend, [topic, broken])

        async def counted(ring, key, command):
            reads[key] += 1
            if key == topics[broken].log_key(0):
                raise Overloaded("planted")
            return await run_command(ring, key, command)

        monkeypatch.setattr(lag, "run_command", counted)
        found.set_result((topics[topic], await lag.measure(backend)))

    ring.nodes[1]._call(lambda: Flow(server.running.env, read))
    stored, figures = found.result(60)
    assert {
        each.labels: each.value for each in figures if each.labels[0].startswith(group)
    } == {
        **{(f"{group}-{number}",): 0 for number in range(4)},
        **{(f"{group}-{number}", topic): 9 - number for number in range(4)},
        (f"{group}-4",): None,
    }
    assert [reads[stored.log_key(index)] for index in range(2)] == [1, 1]


def test_offsets_can_be_committed_in_a_partition_that_a_node_has_not_heard_of(
    ring, wire, group
):
    member, topic = Member(wire, group), wire.create()
    checked(member.commit(topic, 1))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(catalog, "announce", lambda *_: None)
        checked(wire.ask(CREATE_PARTITIONS, topics=[{"name": topic, "count": 2}])["topics"][0])
    checked(member.commit(topic, 1, 1))
