"""Three simulated nodes with their Redis doors; a test may hold back the steps of transactions."""

from functools import partial
from io import BytesIO

import msgspec

from anel.config import Resp
from anel.doors.resp.acl.users import AclUsers
from anel.doors.resp.command_table import BY_NAME
from anel.doors.resp.opening import build_door
from anel.doors.resp.protocol.reply import OK
from anel.programs.program import Language
from anel.programs.transactions.steps import Step
from anel.runtime.host.door_backend import DoorBackend
from anel.security.logins import Logins
from anel.simulation.groupings import LOCKS, ONE_GROUP
from anel.simulation.workloads.redis_logs import open_scripts, parse
from anel.storage.syncer import ImmediateSyncer
from tests.kit.groups import GroupRing
from tests.unit.doors.resp.fake_node import FakeConnection, pack

TIMEOUT_MS = 16_000
SETTLE_MS = 80  # Whatever is not held has happened by then.


class Doors(GroupRing):
    """The ring; `ring` has the options of `SimulatedRing`, and `options` the door's settings."""

    grouping = ONE_GROUP

    def __init__(self, seed=7, *, leases=False, copies=3, ring=None, **options):
        super().__init__(seed, copies=copies, **(ring or {}))
        self._leases, self._options = leases, options
        self.doors = [self._open(index) for index in range(3)]

    def _open(self, index):
        node, env = self.node(index), self.ring.machines[self.indexes[index]].env
        open_scripts(node)
        logins = Logins(env, node.roles, ImmediateSyncer())
        return build_door(
            DoorBackend(node, env, logins),
            AclUsers(logins, BY_NAME, env.random.randbytes),
            Resp(**self._options),
            lease_id=env.random.randbytes(8) if self._leases else None,
        )

    def start(self, index):
        super().start(index)
        self.doors[index] = self._open(index)

    def connect(self, index, database=0):
        client = FakeConnection(door=self.doors[index])
        assert client.send(b"SELECT %d" % database) == OK
        return client

    def call(self, client, command):
        client.session.receive(pack(command))
        assert self.world.run(TIMEOUT_MS, lambda: bool(client.written))
        return client.take()

    def begin(self, through, *commands, settle_ms=SETTLE_MS):
        """Send commands, each a string or a list of words, through a node or on a connection."""
        pending = Pending(self, self.connect(through) if isinstance(through, int) else through)
        pending.count = len(commands)
        for command in commands:
            pending.client.session.receive(_packed(command))
        self.world.run(settle_ms, lambda: pending.is_answered)
        return pending

    def pipe(self, through, *commands):
        """Send commands through a node in one chunk, and let no time pass."""
        pending = Pending(self, self.connect(through))
        pending.count = len(commands)
        pending.client.session.receive(b"".join(map(_packed, commands)))
        return pending

    def ask(self, through, *commands):
        """Send commands, and return the last one's reply."""
        return self.begin(through, *commands, settle_ms=0).reply()

    def hold(self, through, kind, key=None, passing=0):
        """Hold back a node's steps of one kind or programs of one language, on any partition or on a key's."""
        return Gate(self, through, kind, key, passing)


class SpreadDoors(Doors):
    """The same with a Raft group for each node, and with transactions that always take locks."""

    grouping = LOCKS


def _packed(command):
    words = command.split() if isinstance(command, str) else command
    return pack([str(word).encode() for word in words])


class Pending:
    """Commands that wait for their replies."""

    def __init__(self, ring, client):
        self._ring, self.client, self.count = ring, client, 0
        self._replies = []

    @property
    def is_answered(self):
        data = self.client.take()
        source = BytesIO(data)
        while source.tell() < len(data):
            self._replies.append(parse(source))
        return len(self._replies) == self.count

    def reply(self, within_ms=TIMEOUT_MS):
        assert self._ring.world.run(within_ms, lambda: self.is_answered), "starved"
        return self._replies[-1]

    def replies(self):
        self.reply()
        return self._replies


class Gate:
    """Holds steps back until it is opened; the first `passing` ones go through."""

    def __init__(self, ring, through, kind, key, passing):
        self._ring, self._kind, self._key, self._passing = ring, kind, key, passing
        self._node = node = ring.node(through)
        self._submit, node.programs.engine.submit = node.programs.engine.submit, self._on_submit
        self._is_open = False
        self.held = []

    def _on_submit(self, table, request):
        if not self._is_open and self._matches(*request.program[:4]):
            self._passing -= 1
            if self._passing < 0:
                self.held.append((table, request))
                return
        self._submit(table, request)

    def _matches(self, language, prefix, _, payload):
        if not prefix.endswith((self._key or "").encode()):
            return False
        if isinstance(self._kind, Language):
            return language is self._kind
        return language is Language.TRANSACTION and isinstance(
            msgspec.msgpack.decode(payload, type=Step), self._kind
        )

    def send(self, table, request):
        self._node.env.post(partial(self._submit, table, request))
        self._ring.world.run(SETTLE_MS)

    def step(self):
        """Send the oldest step that is held, and keep holding others."""
        self.send(*self.held.pop(0))

    def open(self):
        self._is_open = True
        while self.held:
            self.step()
