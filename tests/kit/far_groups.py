"""A `GroupRing` whose nodes are far apart, and writes to many partitions that wait for nothing."""

from dataclasses import dataclass

from anel.doors.resp.programs.payload import one_command
from anel.simulation.workloads.conditional_clients import Partition, Workload
from anel.simulation.world import MS
from tests.kit.groups import GroupRing


@dataclass
class Call:
    """A command, and its reply once there is one."""

    began_ns: int
    reply: object = None
    took_ms: float = 0.0


class FarRing(GroupRing):
    """Three nodes with one group."""

    def __init__(self, round_trip_ms=0, seed=7):
        super().__init__(seed, group_layout="per-set")
        self.world.run(3_000)
        if round_trip_ms:
            self.place(*[round_trip_ms] * 3)
            self.world.run(6_000)

    def place(self, first_second, first_third, second_third):
        """Set the round trips between the members, in milliseconds."""
        a, b, c = first_second / 2, first_third / 2, second_third / 2
        sites = {node: site for site, node in enumerate(self.ids)}
        self.world.place(sites, ((0, a, b), (a, 0, c), (b, c, 0)))

    def call(self, index, command, key, *words):
        call = Call(self.world.now_ns)

        def done(reply):
            call.reply, call.took_ms = reply, (self.world.now_ns - call.began_ns) / MS

        is_read = command == b"get"
        payload = one_command((command, key, *words), protocol=2, is_read=is_read)
        machine = self.ring.machines[self.indexes[index]]
        partition = Partition(key, Workload.COUNT, (key,))
        self.clients.submit(machine, partition, payload, done, writes=not is_read)
        return call

    def finish(self, *calls, within_ms=10_000):
        assert self.world.run(within_ms, lambda: all(each.reply is not None for each in calls))
        return [each.reply for each in calls]

    def writers(self, index, count, duration_ms):
        """Run clients that write their own keys in a loop; return the finished calls."""
        end_ns, calls, finished = self.world.now_ns + duration_ms * MS, {}, []
        while self.world.now_ns < end_ns:
            for number in range(count):
                call = calls.get(number)
                if call is not None and call.reply is not None:
                    finished.append(calls.pop(number))
                elif call is None and self.world.random.random() < 0.2:
                    calls[number] = self.call(index, b"set", b"k%d" % number, b"v")
            self.world.run(2)
        self.finish(*calls.values())
        return finished
