"""Finds the primaries of a Redis Cluster, and tells which of them holds a key."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from itertools import chain
from typing import NamedTuple

from redis import ResponseError
from redis.crc import REDIS_CLUSTER_HASH_SLOTS, key_slot

from anel.cli.copy.endpoint import Endpoint
from anel.cli.copy.redis_server import Server
from anel.cli.copy.report import interruption
from anel.cli.failures import CommandFailed


class _Claim(NamedTuple):
    """What a node of a cluster says of itself. Its epoch rises when it takes over a slot."""

    node_id: bytes
    epoch: bytes
    slots: list[int]


class Shards:
    """The servers that hold one side's keys: a cluster's primaries, or else the URL's server.

    Attributes:
        key_counts: The approximate number of keys in each database that may have some.
    """

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        with ExitStack() as stack:
            named = stack.enter_context(closing(Server(endpoint)))
            self.servers = self._primaries(named, stack) if named.is_in_cluster else [named]
            self._claims = {s: _claim_of(s) for s in self.servers if s.is_in_cluster}
            self._owners = self._map_slots() if named.is_in_cluster else {}
            self._connections = stack.pop_all()
        self.run_ids = {server.run_id for server in self.servers if server.run_id}
        self.key_counts: dict[int, int] = {}
        for server in self.servers:
            for number, count in server.key_counts.items():
                self.key_counts[number] = self.key_counts.get(number, 0) + count

    def _primaries(self, named: Server, stack: ExitStack) -> list[Server]:
        """Connect to each primary. The URL's own is kept, since it may be behind a tunnel."""
        claim = _claim_of(named)
        if len(claim.slots) == REDIS_CLUSTER_HASH_SLOTS:
            return [named]
        primaries = {}
        for _, _, (host, port, node_id, *_), *_ in named.call(b"CLUSTER", b"SLOTS"):
            if node_id == claim.node_id:
                primaries[node_id] = named
            elif node_id not in primaries:
                # A node without an address is reached at the host that the client used.
                address = (host or b"").decode() or self.endpoint.host or "", port
                server = Server(self.endpoint, address)
                primaries[node_id] = stack.enter_context(closing(server))
                if not server.is_in_cluster or _claim_of(server).node_id != node_id:
                    raise CommandFailed(
                        f"{server} is not the node that the cluster lists at this address: "
                        "run the copy where the cluster's own addresses reach its nodes"
                    )
        return list(primaries.values())

    def _map_slots(self) -> dict[int, Server]:
        owners = {slot: s for s, claim in self._claims.items() for slot in claim.slots}
        claimed = sum(len(claim.slots) for claim in self._claims.values())
        if not len(owners) == claimed == REDIS_CLUSTER_HASH_SLOTS:
            raise CommandFailed(
                f"{self.endpoint} is a cluster in which some slots have no primary, or have two: "
                "see `redis-cli --cluster check`"
            )
        return owners

    def check_unchanged(self) -> None:
        """Fail if a slot has moved, since the scans of both its shards may have missed its keys."""
        for server, claim in self._claims.items():
            if _claim_of(server) != claim:
                raise interruption(f"the slots of {server} have changed meanwhile")

    def close(self) -> None:
        self._connections.close()

    def server_of(self, name: bytes) -> Server:
        return self._owners[key_slot(name)] if self._owners else self.servers[0]

    def route(self, names: Sequence[bytes]) -> list[tuple[Server, list[bytes]]]:
        """Return each server that would hold some of these keys, with their names."""
        routed: dict[Server, list[bytes]] = {}
        for name in names:
            routed.setdefault(self.server_of(name), []).append(name)
        return list(routed.items())

    def now_ms(self) -> int:
        return max(server.now_ms() for server in self.servers)

    def select(self, database: int) -> bool:
        """Switch all servers to a database, as `Server.select` does one."""
        answers = {server.select(database) for server in self.servers}
        if len(answers) > 1:
            raise ResponseError(f"only some shards of the {self.endpoint.side} offer it")
        return answers.pop()

    def scan(self) -> Iterator[list[bytes]]:
        return chain.from_iterable(server.scan() for server in self.servers)

    def absent(self, names: list[bytes], *, on_error: bool) -> list[bytes]:
        routed = self.route(names)
        return [name for s, own in routed for name in s.absent(own, on_error=on_error)]

    def libraries(self) -> dict[bytes, bytes]:
        """Return the code of each library that any server has."""
        united: dict[bytes, bytes] = {}
        for server in self.servers:
            for name, code in server.libraries().items():
                if united.setdefault(name, code) != code:
                    raise ResponseError(
                        f"the {self.endpoint.side}'s shards have different code for the "
                        f"library '{name.decode(errors='replace')}'"
                    )
        return united


def _claim_of(server: Server) -> _Claim:
    """Read a node's own line of CLUSTER NODES, which alone shows the slots that it is moving."""
    lines = map(bytes.split, server.call(b"CLUSTER", b"NODES").splitlines())
    own = next((words for words in lines if words and b"myself" in words[2]), None)
    if own is None:
        raise CommandFailed(f"{server} is not among the nodes that it lists")
    slots: list[int] = []
    for span in own[8:]:
        if span.startswith(b"["):
            raise CommandFailed(
                f"{server} is moving a slot: let the resharding end, or run "
                "`redis-cli --cluster fix`, and then run the same command again"
            )
        first, _, last = span.partition(b"-")
        slots += range(int(first), int(last or first) + 1)
    return _Claim(own[0], own[6], slots)
