"""A storm that steps one node's clock, while clients of every protocol use data that expires.

The clock is wrong by two seconds to six days, either way, for 0.1 to 10 seconds. No other node may
hide the data meanwhile, and after the correction every node must serve all of it.
"""

from collections import Counter
from functools import partial
from random import Random
from types import SimpleNamespace

from greenlet import getcurrent, greenlet

from anel.simulation.ring import SimulatedRing
from anel.simulation.world import MS, World
from bench.ageing.clients import Clients, WrongReplyError
from bench.ageing.ring import _open_doors
from tests.simulation.perishables import KINDS, LIFETIME_S

DAY_S = 86_400
TROUBLES = ("none", "election", "restart", "another is down")
ROUNDS = 2  # The second one meets the lead that the first may have left.
REQUESTS = 24  # During each step.
TICK_MS = 5
LATE_MS = 3_000  # For the entries and requests of a step to take effect after its correction.
RECOVERY_MS = 20_000


class ClockStorm:
    """One seed's run.

    Attributes:
        counts: The troubles, and how the requests during the steps have ended.
    """

    def __init__(self, seed, kinds=KINDS):
        self._random = Random(seed)
        self.world = World(seed)
        nodes = 5 if seed % 2 else 3
        self.ring = SimulatedRing(self.world, nodes, group_layout="per-set", bundles=True)
        self._data = [kind() for kind in kinds]
        self._requests = []
        self._situation = ""
        self.complaints = []
        self.counts = Counter()

    def run(self):
        """Play the storm, and return its complaints."""
        self.ring.start_all()
        self._pass(500)
        for data in self._data:
            data.create(Clients(self.ring))
        for _ in range(ROUNDS):
            self._pass(self._random.choice((100, 1_000, 3_000)))  # Groups may go quiet.
            self._play_step()
            self._check_every_node()
        assert self.world.now_ns < 1000 * LIFETIME_S * MS, "the data has really expired"
        return self.complaints + self.ring.complaints

    def _play_step(self):
        random, ring = self._random, self.ring
        leaders = [machine for machine in ring.machines if machine.node.groups.led]
        wrong = random.choice(leaders if random.random() < 0.75 else ring.machines)
        other = random.choice([machine for machine in ring.machines if machine is not wrong])
        least_s, most_s = random.choice(
            ((2, LIFETIME_S), (LIFETIME_S, DAY_S), (2 * DAY_S, 6 * DAY_S))
        )
        step_s = random.choice((1, -1)) * random.randint(least_s, most_s)
        for_ms = round(100 * 100 ** random.random())
        trouble = random.choice(TROUBLES)
        self._situation = f"node {wrong.index} {step_s:+} s for {for_ms} ms, trouble: {trouble}"
        self.counts[trouble] += 1

        # What happens, by milliseconds. The first requests are under way when the clock steps.
        step_ms, end_ms = 10, 10 + for_ms
        events = [(step_ms, partial(ring.skew, wrong.index, step_s * 1_000_000))]
        events.append((end_ms, partial(ring.skew, wrong.index, 0)))
        for _ in range(REQUESTS):
            at_ms = end_ms * random.random() ** 2  # Most come before a wrong leader is deposed.
            events.append((at_ms, partial(self._begin_request, wrong)))
        if trouble == "election":
            for around_ms in (step_ms, end_ms):
                campaign = partial(_campaign, random.choice((wrong, other)))
                events.append((around_ms + random.uniform(-10, 3), campaign))
        elif trouble == "restart":
            crash_ms = random.uniform(0, end_ms)
            events.append((crash_ms, partial(ring.crash, wrong.index)))
            events.append((random.uniform(crash_ms, end_ms), partial(ring.start, wrong.index)))
        elif trouble == "another is down":
            events.append((0, partial(ring.crash, other.index)))
            events.append((end_ms + LATE_MS, partial(ring.start, other.index)))

        now_ms = 0
        for at_ms, event in sorted(events, key=lambda each: each[0]):
            self._pass(at_ms - now_ms)
            now_ms = at_ms
            event()
        self._pass(LATE_MS)

    def _pass(self, duration_ms):
        """Let time pass, in which nodes open their doors and clients get their replies."""
        while duration_ms > 0:
            self.world.run(min(duration_ms, TICK_MS))
            duration_ms -= TICK_MS
            for machine in self.ring.machines:
                if machine.serves and not machine.doors:
                    _open_doors(machine)
            for request in self._requests:
                request.switch()
            self._requests = [request for request in self._requests if not request.dead]

    def _begin_request(self, wrong):
        machines = [
            machine for machine in self.ring.machines if machine.serves and machine.doors
        ]
        machine, data = self._random.choice(machines), self._random.choice(self._data)
        is_read = machine is not wrong and self._random.random() < 0.5
        # The clients believe that they run the world, and only wait for it.
        world = SimpleNamespace(run=partial(self._wait, machine, machine.node))
        clients = Clients(SimpleNamespace(machines=[machine], world=world))

        def request():
            try:
                if not is_read:
                    data.use(clients, self._random)
                elif not data.is_present(clients):
                    self._complain(machine, "hides", data)
            except WrongReplyError:
                self.counts["failed"] += 1
            else:
                self.counts["reads" if is_read else "writes"] += 1

        self._requests.append(greenlet(request))
        self._requests[-1].switch()

    def _wait(self, machine, node, timeout_ms, is_answered):
        end_ns = self.world.now_ns + timeout_ms * MS
        while machine.node is node and self.world.now_ns < end_ns:
            if is_answered():
                return True
            getcurrent().parent.switch()
        return False

    def _check_every_node(self):
        end_ns = self.world.now_ns + RECOVERY_MS * MS
        while self._requests or not all(machine.doors for machine in self.ring.machines):
            assert self.world.now_ns < end_ns, f"the ring does not recover ({self._situation})"
            self._pass(TICK_MS)
        clients = Clients(self.ring)
        for machine in self.ring.machines:
            clients.through = machine.index
            for data in self._data:
                if not data.is_present(clients):
                    self._complain(machine, "has lost", data)

    def _complain(self, machine, verb, data):
        what = type(data).__name__
        self.complaints.append(f"node {machine.index} {verb} {what} ({self._situation})")


def _campaign(machine):
    groups = machine.node.groups
    for id_, member in list(groups.members.items()):
        if member.lead is None:
            groups.roles[id_].election.campaign()
