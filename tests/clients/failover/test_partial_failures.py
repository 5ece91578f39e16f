"""Beside one cut link or one hung disk, default clients of every door are served within 10 s.

One ring of each size, with TLS and passwords, meets the faults in turn while all clients run.
`make failover` plays this, and prints the waits that docs/howto/survive-a-node.md sums up. It
measures real time, so it needs a quiet machine.
"""

import time
from contextlib import ExitStack
from functools import partial
from itertools import groupby
from operator import attrgetter

import pytest

from tests.clients.failover import probes
from tests.clients.failover.half_sick_ring import half_sick_ring
from tests.process.kit.evidence import IS_LONG, tell
from tests.process.kit.waiting import wait_until

pytestmark = [pytest.mark.cc, pytest.mark.only_if(IS_LONG, reason="it measures real time")]

SERVED_WITHIN_S = 10
FAULT_S = 14
FLAP_S = (4, 2)  # For so long a flapping link is cut, and then whole.
LEADER, FOLLOWER, OTHER_FOLLOWER, OUTSIDER, OTHER_OUTSIDER = range(5)


def nothing(_ring, _ends):
    pass


def cut(ring, ends):
    ring.cut(ends)


def cut_one_way(ring, ends):
    ring.cut(ends, one_way=True)


def cut_from_successor(ring, ends):
    """Cut the leader off until it is replaced. Kafka's clients still take it for their broker."""
    others = [host for host in ring.hosts if host != ends[0]]
    led = {host: ring.metric(host, "anel_groups_led") for host in others}
    ring.cut(*((ends[0], host) for host in others))
    ends[1], *_ = wait_until(
        lambda: [host for host in others if ring.metric(host, "anel_groups_led") > led[host]]
    )
    ring.cut(ends)


def flap(ring, ends):
    for _ in range(FAULT_S // sum(FLAP_S)):
        for links, seconds in zip(([ends], []), FLAP_S, strict=True):
            ring.cut(*links)
            time.sleep(seconds)
    ring.cut(ends)


def hang_disk(ring, ends):
    ring.hang_disk(ends[0])


FAULTS = {
    3: {
        "no fault": (nothing, LEADER, FOLLOWER),
        "cut, former and new leader": (cut_from_successor, LEADER, FOLLOWER),
        "cut, leader and follower": (cut, LEADER, FOLLOWER),
        "cut, two followers": (cut, FOLLOWER, OTHER_FOLLOWER),
        "one way, follower to leader": (cut_one_way, OTHER_FOLLOWER, LEADER),
        "one way, leader to follower": (cut_one_way, LEADER, FOLLOWER),
        "flapping, leader and follower": (flap, LEADER, OTHER_FOLLOWER),
        "hung disk, follower": (hang_disk, FOLLOWER, LEADER),
        "hung disk, leader": (hang_disk, LEADER, FOLLOWER),
    },
    5: {
        "cut, leader and follower": (cut, LEADER, FOLLOWER),
        "cut, two followers": (cut, FOLLOWER, OTHER_FOLLOWER),
        "cut, leader and outsider": (cut, LEADER, OUTSIDER),
        "one way, outsider to leader": (cut_one_way, OTHER_OUTSIDER, LEADER),
        "flapping, leader and follower": (flap, LEADER, OTHER_FOLLOWER),
        "hung disk, leader": (hang_disk, LEADER, FOLLOWER),
    },
}


class Stage:
    """A ring with its running clients.

    Attributes:
        ends: The two hosts that the present fault concerns.
    """

    def __init__(self, stack, ring):
        self.ring, self.ends, access = ring, ring.hosts[:2], ring.access
        self.kafka = probes.KafkaClients(stack, access)
        self.probes = [
            *probes.redis_probes(stack, access),
            *probes.waiting_probes(stack, access, lambda: self.ends),
            *probes.cql_probes(stack, access),
            *probes.aws_probes(stack, access),
            *self.kafka.probes,
        ]
        for each in self.probes:
            each.start()
        stack.callback(self._stop)

    def _stop(self):
        for each in self.probes:
            each.is_over.set()
        for each in self.probes:
            each.join(probes.TIMEOUT_S)

    def wait_until_served(self):
        now_s = time.monotonic()

        def unserved():
            late = (each for each in self.probes if not each.is_served_since(now_s))
            return [(each.name, each.attempts[-1:]) for each in late]

        wait_until(lambda: not unserved(), showing=unserved)


@pytest.fixture(scope="module")
def stage(request, tmp_path_factory):
    with ExitStack() as stack:
        stack.enter_context(pytest.MonkeyPatch.context()).setenv(
            "AWS_EC2_METADATA_DISABLED", "true"
        )
        ring = stack.enter_context(
            half_sick_ring(tmp_path_factory.mktemp("ring"), request.param)
        )
        yield Stage(stack, ring)


def _play(stage, fault):
    """Play a fault; return when it began, and when both ends had their link relayed."""
    ring, began_s, bridged_s = stage.ring, time.monotonic(), None
    try:
        fault(ring, stage.ends)
        while time.monotonic() < began_s + FAULT_S:
            time.sleep(0.5)
            is_awaited = fault is cut and bridged_s is None
            if is_awaited and all(ring.metric(it, "anel_links_relayed") for it in stage.ends):
                bridged_s = time.monotonic()
        stage.wait_until_served()
    finally:
        ring.mend()
    return began_s, bridged_s


@pytest.mark.parametrize(
    ("stage", "name"),
    [(count, name) for count, faults in FAULTS.items() for name in faults],
    indirect=["stage"],
    scope="module",
)
def test_every_client_is_served_again_within_ten_seconds_and_from_then_on(stage, name):
    ring = stage.ring
    fault, *roles = FAULTS[len(ring.hosts)][name]
    wait_until(ring.is_whole)
    hosts = ring.by_role()
    stage.ends = [hosts[role] for role in roles]
    stage.wait_until_served()

    began_s, bridged_s = _play(stage, fault)
    waits_s = {each: each.longest_wait_s(began_s) for each in stage.probes}
    columns = [
        f"{kind} {max(map(waits_s.get, some)):.1f}"
        for kind, some in groupby(
            sorted(stage.probes, key=attrgetter("kind")), attrgetter("kind")
        )
    ]
    errors = sum(each.errors(began_s).total() for each in stage.probes)
    tell(f"{len(hosts)} nodes, {name}: {', '.join(columns)} s; {errors} errors")

    def errors_since(since_s, kinds=None):
        chosen = [each for each in stage.probes if kinds is None or each.kind in kinds]
        return {each.name: each.errors(since_s) for each in chosen if each.errors(since_s)}

    assert {it.name: wait_s for it, wait_s in waits_s.items() if wait_s > SERVED_WITHIN_S} == {}
    assert errors_since(began_s + SERVED_WITHIN_S) == {}
    if fault is cut:
        assert bridged_s is not None
        assert errors_since(bridged_s, ("BLPOP", "Pub/sub")) == {}
    keys = stage.kafka.acknowledged()
    missing = partial(stage.kafka.not_read_once, keys)
    wait_until(lambda: not missing(), showing=missing)
    assert ring.tracebacks() == []
