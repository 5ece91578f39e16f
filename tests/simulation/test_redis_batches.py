"""What befalls one request of a batch takes no element from the others, and lets no role through."""

from functools import partial

import pytest

from anel.doors.resp.execution import batching
from anel.internode.messages import MessageType
from anel.limits import ADMISSION_OVERDUE_MS
from anel.security.roles import RoleContext
from anel.simulation.workloads import redis_logs
from anel.simulation.world import MS
from tests.kit.links import nothing, of_kind
from tests.kit.redis_doors import Doors

REQUESTS = of_kind(MessageType.GROUP_REQUEST)
RESPONSES = of_kind(MessageType.GROUP_RESPONSE)
FOLLOWER = 2
JOBS = ["1", "2", "3"]
# A command, a transaction and a pipeline, each of which pops from a queue of its own.
POPS = {"a": ["LPOP a"], "b": ["MULTI", "LPOP b", "EXEC"], "c": ["INCR n", "LPOP c"]}


@pytest.fixture
def ring():
    ring = Doors()
    for key in POPS:
        ring.ask(FOLLOWER, ["RPUSH", key, *JOBS])
    return ring


@pytest.fixture
def sizes(monkeypatch):
    """The number of requests in each batch that is sent."""
    found, send = [], batching.send_batch
    monkeypatch.setattr(
        batching,
        "send_batch",
        lambda batch, *rest: found.append(len(batch)) or send(batch, *rest),
    )
    return found


def hold_batch(ring, sizes):
    """Send the pops as one batch, and keep that in the network."""
    first = ring.pipe(FOLLOWER, "INCR first")
    pops = {key: ring.pipe(FOLLOWER, *commands) for key, commands in POPS.items()}
    first.reply()
    ring.delays = REQUESTS
    ring.world.run(5)
    assert sizes[-1] == len(POPS)
    return pops


def release(ring):
    ring.delays = nothing
    ring.deliver()


def leave(pending):
    pending.client.has_left = True
    pending.client.session.input_ended()


def assert_served(ring, pops, keys):
    for key in keys:
        assert popped(pops[key]) == "1"
        assert ring.ask(1, f"LRANGE {key} 0 -1") == JOBS[1:]


def popped(pending):
    reply = pending.reply()
    return reply[0] if isinstance(reply, list) else reply


@pytest.mark.parametrize("is_logged", [False, True])
def test_each_pop_of_a_batch_takes_one_element_although_its_leader_dies(ring, sizes, is_logged):
    pops = hold_batch(ring, sizes)
    if is_logged:
        ring.loses = RESPONSES
        release(ring)
        ring.world.run(50)
        assert ring.ask(0, "LLEN a") == "2"
    ring.stop(0)
    ring.loses = ring.delays = nothing
    assert list(map(popped, pops.values())) == ["1"] * len(POPS)
    assert [ring.ask(1, f"LRANGE {key} 0 -1") for key in POPS] == [JOBS[1:]] * len(POPS)


@pytest.mark.parametrize("is_logged", [False, True])
def test_a_client_that_gives_up_costs_the_others_in_its_batch_no_element(
    ring, sizes, is_logged
):
    pops = hold_batch(ring, sizes)
    if is_logged:
        ring.loses = RESPONSES
        release(ring)
    ring.world.run(1_000)
    leave(pops["a"])
    ring.world.run(4_000)
    assert ring.ask(0, "DEL a", "RPUSH a later") == "1"
    ring.loses = nothing
    release(ring)
    ring.world.run(3_000)
    assert ring.ask(0, "LRANGE a 0 -1") == ["later"]
    assert_served(ring, pops, "bc")


@pytest.mark.parametrize("is_logged", [False, True])
def test_the_others_are_served_if_a_client_gives_up_while_there_is_no_leader(
    ring, sizes, is_logged
):
    pops = hold_batch(ring, sizes)
    if is_logged:
        ring.loses = RESPONSES
        release(ring)
        ring.world.run(50)
    ring.stop(0)
    ring.node(1).env.stall(4_000 * MS)
    ring.loses = ring.delays = nothing
    ring.world.run(1_000)
    leave(pops["a"])
    assert_served(ring, pops, "bc")
    assert ring.ask(1, "LLEN a") == ("2" if is_logged else "3")


def test_a_client_that_has_closed_at_once_gets_no_later_chance_from_its_batch(ring, sizes):
    first = ring.pipe(FOLLOWER, "INCR first")
    append, blocked = ring.pipe(FOLLOWER, "APPEND k early"), ring.pipe(FOLLOWER, "BLPOP a 0")
    leave(append)
    first.reply()
    ring.loses = REQUESTS
    ring.world.run(12_000)
    assert sizes[-1] == 2
    assert ring.ask(0, "SET k later") == "OK"
    ring.loses = nothing
    assert blocked.reply() == ["a", "1"]
    assert "nothing was done" in str(append.reply())
    assert ring.ask(0, "GET k") == "later"


def test_a_client_that_gives_up_before_its_batch_is_sent_pops_nothing(ring, sizes):
    ring.delays = REQUESTS
    ring.pipe(FOLLOWER, "INCR first")
    pops = {key: ring.pipe(FOLLOWER, *commands) for key, commands in POPS.items()}
    for client in ring.doors[FOLLOWER].clients.values():
        client.has_given_up = client.last_command == "exec"
    release(ring)
    assert (popped(pops["a"]), popped(pops["c"]), sizes[-1]) == ("1", "1", 2)
    assert ring.ask(0, "LLEN b") == "3"


def test_a_blocking_pop_that_leaves_its_batch_pops_nothing_once_its_client_has_left(
    ring, sizes
):
    ring.ask(FOLLOWER, ["SADD", "large", *range(5_000)])
    first = ring.pipe(FOLLOWER, "INCR first")
    copy = ring.pipe(FOLLOWER, "SUNIONSTORE copy large")  # It ends the batch.
    pop = ring.pipe(FOLLOWER, "BLPOP a 0")
    first.reply()
    ring.delays = REQUESTS
    ring.world.run(ADMISSION_OVERDUE_MS)
    assert sizes[-1] == 2
    leave(pop)
    release(ring)
    assert copy.reply() == "5000"
    assert ring.ask(0, "LRANGE a 0 -1") == JOBS


@pytest.mark.parametrize("slow_key", ["other", "n"])
def test_a_slow_script_holds_up_no_batch_that_has_run_before_it(
    ring, sizes, monkeypatch, slow_key
):
    def run(interpreter, script, null, call, done, is_shared):
        runs.append(duration_ms := int(script.text))
        reply = [call([b"INCR", key]) for key in script.keys][-1]
        interpreter._env.set_timer(duration_ms, partial(done, reply))

    runs = []
    monkeypatch.setattr(redis_logs._Interpreter, "run", run)
    for text in (20, 5_000):  # The leader learns both texts.
        ring.ask(FOLLOWER, f"EVAL {text} 1 early")
    runs.clear()
    batch = ["INCR first", "EVAL 20 1 n", "INCR m"]
    pending = [ring.pipe(FOLLOWER, command) for command in batch]
    assert ring.world.run(1_000, lambda: runs)
    slow = ring.pipe(1, f"EVAL 5000 2 own {slow_key}")
    assert [each.reply() for each in pending] == ["1"] * 3
    later = [ring.pipe(FOLLOWER, f"INCR {key}") for key in ("first", "m", "m")]
    assert [each.reply() for each in later] == ["2", "2", "3"]
    assert not slow.is_answered
    assert (slow.reply(), runs) == ("2" if slow_key == "n" else "1", [20, 5_000])


def test_a_transaction_gets_the_fencing_token_of_a_lock_that_its_batch_renews(ring, sizes):
    ring.ask(FOLLOWER, "SET lock mine NX PX 9000")
    ring.pipe(FOLLOWER, "INCR first")
    ring.pipe(FOLLOWER, "SET lock mine IFEQ mine PX 9000")
    fenced = ring.pipe(FOLLOWER, "MULTI", "ANEL.FENCE lock mine", "INCR n", "EXEC")
    assert fenced.reply() == [ring.ask(0, "ANEL.FENCE lock mine"), "1"]
    assert 2 in sizes


@pytest.mark.parametrize("through", [0, 1])
@pytest.mark.parametrize(
    "publishing",
    [
        ["MULTI", "SET k 1", "PUBLISH news x", "EXEC"],
        [["EVAL", redis_logs.ANNOUNCE, 1, "k", "news"]],
    ],
)
def test_other_writes_stop_waiting_for_messages_while_a_link_is_cut(
    ring, sizes, through, publishing
):
    def is_passed():
        ring.pipe(through, "INCR first")
        publisher = ring.pipe(through, *publishing)
        ring.pipe(through, "INCR other").reply()
        is_answered = publisher.is_answered
        assert isinstance(publisher.reply(), list)
        return not is_answered

    ring.ask(through, *publishing)
    ring.loses = lambda source, peer, _: {source, peer} == {0, 2}
    assert [is_passed() for _ in range(3)] == [False, True, True]
    ring.loses = nothing
    ring.world.run(15_000)
    is_passed()
    assert sizes[-1] == 2


def test_a_revoked_role_does_not_get_through_with_the_requests_of_another(ring):
    class Guard:
        def may_cancel(self):
            return True

        def postpones(self, resume):
            return False

    ring.groups(FOLLOWER)._client.guard_writes(Guard())
    revoked, kept = RoleContext(), RoleContext()
    commands = [("a", revoked), ("c", kept), ("a", revoked), ("c", kept), ("b", revoked)]
    pops = []
    for key, context in [("first", revoked), ("first", kept), *commands]:
        connection = ring.connect(FOLLOWER)
        connection.session._client.context = context
        pops.append(ring.begin(connection, *POPS.get(key, ["INCR first"]), settle_ms=0))
    revoked.is_cancelled = True
    replies = [str(each.reply()) for each in pops[2:]]
    assert replies[1::2] == ["1", "2"]
    assert all("has lost a right" in reply for reply in replies[::2])
    assert [ring.ask(0, f"LLEN {key}") for key in POPS] == ["3", "3", "1"]
