"""A node waits for its leader while its Redis client does, and keeps the order of that client's writes."""

from functools import partial

import pytest

from anel.internode.messages import MessageType
from anel.limits import GROUP_RUNNING_MAX
from anel.pauses import PauseDetector
from anel.programs.callers import OUTCOME_TIMEOUT_MS
from anel.raft.deadline_renewal import AbandonedWrites
from anel.simulation.workloads.redis_logs import PROLONG
from anel.simulation.world import MS
from tests.kit.links import nothing, of_kind
from tests.kit.redis_doors import Doors
from tests.unit.doors.resp.fake_node import pack

REQUESTS = of_kind(MessageType.GROUP_REQUEST)
RESPONSES = of_kind(MessageType.GROUP_RESPONSE)
GIVES_UP_MS = 10_000
SCRIPT = ["EVAL", PROLONG, 1, "jobs"]
COMMANDS = {
    "SET": (["SET k v"], "OK"),
    "GET": (["GET k"], None),
    "LLEN": (["LLEN jobs"], "1"),
    "LPOP": (["LPOP jobs"], "job"),
    "BRPOP": (["BRPOP jobs 1"], ["jobs", "job"]),
    "MULTI": (["MULTI", "INCR a", "RPOP jobs", "EXEC"], ["1", "job"]),
    "script": ([SCRIPT], "0"),
}


def one_group(**options):
    ring = Doors(ring={"group_layout": "per-set", "bundles": True}, **options)
    assert ring.ask(0, "RPUSH jobs job") == "1"
    return ring


def stall(ring, indexes, duration_ms):
    for index in indexes:
        ring.node(index).env.stall(duration_ms * MS)


def leave(pending):
    pending.client.has_left = True
    pending.client.session.input_ended()


def deliver_all(ring):
    ring.delays = nothing
    ring.deliver()
    ring.world.run(3_000)


@pytest.mark.parametrize("through", [0, 2])
@pytest.mark.parametrize("name", COMMANDS)
def test_a_command_outlasts_a_stall_of_the_majority(name, through):
    ring, (commands, reply) = one_group(), COMMANDS[name]
    stall(ring, {0, 1, 2} - {through}, 5_500)
    assert ring.pipe(through, *commands).reply() == reply


@pytest.mark.parametrize("duration_ms", [9_000, 20_000])
@pytest.mark.parametrize("name", ["LPOP", "BRPOP", "MULTI"])
def test_a_pop_that_was_logged_reaches_its_client_after_a_long_stall(name, duration_ms):
    ring, (commands, reply) = one_group(), COMMANDS[name]
    stall(ring, (1, 2), duration_ms)
    assert ring.pipe(0, *commands).reply(OUTCOME_TIMEOUT_MS) == reply


@pytest.mark.parametrize("duration_ms", [14_000, 27_000])
@pytest.mark.parametrize(("name", "size"), [("LPOP", 3), ("BRPOP", 20_000)])
def test_a_pop_reaches_its_client_after_its_entry_has_left_the_log(name, size, duration_ms):
    ring, job = one_group(), "j" * size
    ring.ask(0, f"LSET jobs 0 {job}")
    ring.loses = RESPONSES
    pending = ring.begin(2, *COMMANDS[name][0])
    ring.cut_off(2)
    assert ring.ask(0, "RPUSH jobs next") == "1"
    ring.world.run(duration_ms)
    ring.heal()
    assert pending.reply() in (job, ["jobs", job])
    assert ring.ask(0, "LRANGE jobs 0 -1") == ["next"]


@pytest.mark.parametrize("name", ["SET", "LPOP", "MULTI"])
def test_a_command_outlasts_a_stall_of_the_only_disk(name):
    ring, (commands, reply) = one_group(copies=1), COMMANDS[name]
    for index in range(3):
        ring.ring.hang_disk(index)
    pending = ring.pipe(0, *commands)
    assert not ring.world.run(6_000, lambda: pending.is_answered)
    for index in range(3):
        ring.ring.mend_disk(index)
    assert pending.reply() == reply


def test_a_connection_that_always_has_commands_waiting_outlasts_a_stall():
    ring, commands = one_group(), ["MULTI", "INCR a", "EXEC"]
    ring.delays = REQUESTS
    pending = ring.pipe(2, *commands * 3)
    for _ in range(20):  # One transaction ends in each round, and one is added behind the rest.
        ring.world.run(400)
        ring.deliver()
        ring.delays = REQUESTS
        pending.client.session.receive(b"".join(pack(each.encode()) for each in commands))
        pending.count += len(commands)
    stall(ring, (0, 1), 3_000)
    deliver_all(ring)
    assert pending.reply() == ["23"]


def test_the_wait_for_an_outcome_ends():
    ring = one_group()
    stall(ring, (1, 2), 2 * OUTCOME_TIMEOUT_MS)
    assert "UNKNOWN" in str(ring.pipe(0, "LPOP jobs").reply(OUTCOME_TIMEOUT_MS + 1_000))


@pytest.mark.parametrize("command", ["LPOP jobs", SCRIPT, "GET k"])
def test_a_dead_majority_is_reported_at_once_even_behind_a_command_that_waits(command):
    ring = one_group()
    stall(ring, (1, 2), OUTCOME_TIMEOUT_MS)
    first = ring.pipe(0, command)
    ring.world.run(1_000)
    second = ring.pipe(0, command)
    assert ring.world.run(OUTCOME_TIMEOUT_MS, lambda: len(ring.node(0).membership.dead) == 2)
    assert "NOREPLICAS" in str(second.reply(600))
    assert "NOREPLICAS" in str(ring.pipe(0, command).reply(100))
    assert ring.world.run(600, lambda: first.is_answered) == (command == "GET k")


def test_a_follower_sends_nothing_to_the_leader_of_a_dead_majority():
    ring = one_group()
    stall(ring, (0, 1), OUTCOME_TIMEOUT_MS)
    assert ring.world.run(OUTCOME_TIMEOUT_MS, lambda: len(ring.node(2).membership.dead) == 2)
    assert "NOREPLICAS" in str(ring.pipe(2, "LPOP jobs").reply(100))


def test_a_blocked_client_gets_an_element_later_than_a_write_could_be_logged():
    ring = one_group()
    ring.loses = REQUESTS
    pop, write = ring.pipe(2, "BRPOP jobs 0"), ring.pipe(2, "SET k v")
    ring.world.run(GIVES_UP_MS + 2_000)
    ring.loses = nothing
    assert pop.reply() == ["jobs", "job"]
    assert "nothing was done" in str(write.reply())
    assert ring.ask(2, "GET k") is None


def test_a_write_is_refused_although_the_roles_have_changed_during_its_wait():
    ring = one_group()
    ring.loses = REQUESTS
    write = ring.begin(2, "SET k v")
    ring.groups(0).roles_changed_at = ring.node(0).clock.now()
    ring.world.run(GIVES_UP_MS)
    ring.loses = nothing
    assert "nothing was done" in str(write.reply())


def test_a_batch_waits_for_its_outcome_although_its_first_client_has_left():
    ring = one_group()
    ring.ask(2, "RPUSH jobs second third")
    alone, leaver, stayer = (ring.pipe(2, "LPOP jobs") for _ in range(3))
    assert alone.reply() == "job"
    ring.loses = RESPONSES
    ring.world.run(1_000)
    leave(leaver)
    ring.world.run(4_000)
    ring.loses = nothing
    assert stayer.reply() == "third"


def value_after_a_lost_close(*commands, unread_ms=0):
    """A client gives up on commands whose node does not notice, and writes through another."""
    ring = one_group()
    ring.delays = REQUESTS
    client = ring.connect(2)
    stall(ring, [2], unread_ms)
    for command in commands:
        ring.node(2).env.post(partial(client.session.receive, pack(command.encode())))
    ring.world.run(GIVES_UP_MS)
    assert ring.ask(0, "SET k later") == "OK"
    deliver_all(ring)
    ring.world.run(OUTCOME_TIMEOUT_MS)
    return ring.ask(0, "GET k")


@pytest.mark.parametrize(
    "commands",
    [
        ["SET k late"],
        ["APPEND k late"],
        ["MULTI", "SET k late", "SET other 1", "EXEC"],
        ["SET other 1", "SET k late"],
        ["SET other 1", "MULTI", "SET k late", "EXEC"],
    ],
)
def test_a_client_that_gives_up_after_ten_seconds_is_not_overwritten(commands):
    assert value_after_a_lost_close(*commands) == "later"


def test_the_time_in_which_its_node_stood_still_counts_too(monkeypatch):
    assert value_after_a_lost_close("SET k late", unread_ms=4_000) == "later"
    monkeypatch.setattr(PauseDetector, "note_unread", lambda *_: None)
    assert value_after_a_lost_close("SET k late", unread_ms=4_000) == "late"


@pytest.mark.parametrize("commands", [["APPEND k late"], ["INCR other", "APPEND k late"]])
def test_it_also_counts_for_a_command_that_begins_after_its_batch_has_failed(commands):
    ring = one_group()
    ring.delays = REQUESTS
    clients = [ring.connect(2) for _ in range(3)]
    stall(ring, [2], 4_000)
    for client, some in zip(clients, (["INCR a"], ["INCR b"], commands), strict=True):
        for command in some:
            ring.node(2).env.post(partial(client.session.receive, pack(command.encode())))
    ring.world.run(GIVES_UP_MS)
    assert ring.ask(0, "SET k later") == "OK"
    deliver_all(ring)
    ring.world.run(OUTCOME_TIMEOUT_MS)
    assert ring.ask(0, "GET k") == "later"


def without_slots(ring):
    """Make the programs of node 2 queue; return what lets them in."""
    slots = ring.groups(2)._client._slots
    slots.resize(0)

    def let_in():
        slots.resize(GROUP_RUNNING_MAX)
        slots._take().leave()

    return let_in


@pytest.mark.parametrize("is_close_seen", [False, True])
@pytest.mark.parametrize("command", ["SET k late", "APPEND k late", "MSET k late other 1"])
def test_nor_is_it_by_a_write_that_has_waited_for_a_slot(command, is_close_seen):
    ring = one_group()
    let_in = without_slots(ring)
    pending = ring.begin(2, command, settle_ms=GIVES_UP_MS)
    pending.client.has_left = is_close_seen  # Its session has not read the end of the input.
    assert ring.ask(0, "SET k later") == "OK"
    let_in()
    assert "nothing was done" in str(pending.reply())
    assert ring.ask(0, "GET k") == "later"


def test_a_write_whose_client_gives_up_during_a_short_wait_for_a_slot_does_not_begin():
    ring = one_group()
    let_in = without_slots(ring)
    leave(ring.begin(2, "SET k late", settle_ms=700))
    let_in()
    ring.world.run(1_000)
    assert ring.ask(0, "GET k") is None


@pytest.mark.parametrize(
    ("name", "wait_ms"), [("SET", 6_000), ("LLEN", 12_000), ("BRPOP", 12_000)]
)
def test_a_wait_for_a_slot_fails_no_command_that_can_overwrite_nothing(name, wait_ms):
    ring, (commands, reply) = one_group(), COMMANDS[name]
    let_in = without_slots(ring)
    pending = ring.begin(2, *commands, settle_ms=wait_ms)
    let_in()
    assert pending.reply() == reply


def test_a_write_whose_client_has_closed_at_once_survives_a_wait_for_a_slot():
    ring = one_group()
    let_in = without_slots(ring)
    leave(ring.pipe(2, "SET k v"))
    ring.world.run(3_000)
    let_in()
    ring.world.run(1_000)
    assert ring.ask(0, "GET k") == "v"


def value_after_a_close(commands, after_ms, *, is_queued=False):
    """A client closes its connection, and writes through the same node at once."""
    ring = one_group()
    ring.delays = REQUESTS
    if is_queued:
        ring.pipe(2, "APPEND k first")
    abandoned = ring.begin(2, *commands, settle_ms=after_ms)
    leave(abandoned)
    early, ring.delayed, ring.delays = ring.delayed, [], nothing
    assert ring.ask(2, "SET k later") == "OK"
    ring.delayed = early
    deliver_all(ring)
    return ring.ask(2, "GET k").removesuffix("first")


@pytest.mark.parametrize("after_ms", [700, 2_100, 4_600])
@pytest.mark.parametrize(
    "commands", [["SET k late"], ["MSET other 1 k late"], ["APPEND k late"]]
)
def test_a_client_that_was_seen_to_leave_is_not_overwritten(commands, after_ms):
    assert value_after_a_close(commands, after_ms) == "later"


def test_nor_is_it_by_a_command_that_was_queued():
    assert value_after_a_close(["APPEND k late"], 700, is_queued=True) == "later"
    for after_ms in (700, 3_000):
        behind = ["SET other 1", "MULTI", "SET k late", "EXEC"]
        assert value_after_a_close(behind, after_ms) == "later"


@pytest.mark.parametrize("is_close_seen", [False, True])
@pytest.mark.parametrize("database", [0, 1])
def test_nor_is_it_by_a_flush_that_was_still_listing_the_keys(database, is_close_seen):
    ring = one_group()
    ring.ask(ring.connect(0, 2), "SET other 1")  # So the flush cannot truncate the table.
    ring.delays = lambda _, __, message: b"anel.keys" in message
    client, wait_ms = ring.connect(2, database), 700 if is_close_seen else GIVES_UP_MS
    flush = ring.begin(client, "FLUSHDB", settle_ms=wait_ms)
    if is_close_seen:
        leave(flush)
    writer = ring.connect(2 if is_close_seen else 0, database)
    assert ring.ask(writer, "SET k later") == "OK"
    deliver_all(ring)
    assert ring.ask(writer, "GET k") == "later"
    assert "nothing was done" in str(flush.reply())


def test_a_node_that_holds_no_write_back_is_caught(monkeypatch):
    monkeypatch.setattr(AbandonedWrites, "holds", lambda *_: False)
    assert value_after_a_close(["SET k late"], 700) == "late"
