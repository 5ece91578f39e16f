"""Makes the clients of Redis Sentinel leave a node that has failed.

Some clients ask a sentinel whenever they connect, and others only listen to its events. So a node
does four things for the hosts that are known to use Sentinel:

- When another node dies, leaves the ring or sends its clients away, it publishes +sdown and
  +switch-master to them.
- While it names no primary or sends its clients away, it refuses their commands with -READONLY, as a
  demoted primary does.
- When it is cut off from its ring or begins to send its clients away, it closes their connections.
- Just after it was listed as a replica to one of them, it confirms that in ROLE and INFO.

After -READONLY several libraries ask again, whereas -NOREPLICAS would end a worker of Celery.
Predis and ioredis try again without end unless a listed replica calls itself one. The node does so
only briefly, because another client on that host may refuse to write to a replica.

Source: Redis's "Sentinel client spec", and docs/design/redis-commands.md#sentinel-clients.
"""

from collections.abc import Mapping
from functools import cache
from typing import Protocol

from anel.doors.kit.backend import Backend, NodePlace
from anel.doors.kit.peer_calls import PeerCalls
from anel.doors.resp.pubsub.subscriptions import Subscriber, Subscriptions
from anel.doors.resp.state.primaries import machines, ranked
from anel.env import Address, Callback, NodeId
from anel.limits import RESP_SENTINEL_HOSTS_MAX, RESP_SENTINEL_REPLICA_MS, RESP_SENTINEL_TICK_MS

SWITCH_MASTER = b"+switch-master"
NO_REPLICAS = b"-NOREPLICAS "


class Connection(Subscriber, Protocol):
    """One connection (`anel.doors.resp.client.Client`)."""

    is_readonly: bool

    @property
    def host(self) -> str:
        """The client's address without its port."""

    @property
    def end(self) -> Callback:
        """Closes the connection once the pending commands have been answered."""


class Sentinel:
    """One node in the role of a sentinel. It does nothing until a client has used it.

    Attributes:
        name: The name under which clients ask for the ring; empty if SENTINEL is turned off.
    """

    def __init__(
        self,
        name: str,
        backend: Backend,
        calls: PeerCalls,
        subscriptions: Subscriptions,
        clients: Mapping[int, Connection],
    ) -> None:
        self.name = name
        self._backend = backend
        self._calls = calls
        self._subscriptions = subscriptions
        self._clients = clients
        # Until when each may check the replicas that it was given; the most recently seen last.
        self._hosts: dict[str, int] = {}
        self._living: list[Address] = []
        self._was_unfit = False
        calls.functions["sentinel_host"] = self._add_host
        calls.functions["sentinel_replicas"] = self._on_replicas_listed

    def nodes_for(self, host: str) -> list[NodePlace]:
        """List the nodes, starting with a host's primary; none unless most of the ring is up.

        A node that suspects most others cannot know which of them have a quorum. Its client
        then asks the next sentinel.
        """
        is_up = self._backend.liveness().values()
        if not self._backend.ready or 2 * sum(is_up) < len(is_up):
            return []
        places = ranked(machines(self._backend), host)
        return places if places and places[0].is_up else []

    def announce(self, host: str) -> None:
        """Tell all nodes that a host uses Sentinel: its connections to them do not show it."""
        if self.name:
            self._calls.ask(lambda _: None, "sentinel_host", host)

    def announce_replicas(self, host: str) -> None:
        """Notify all nodes that a host has received the list of replicas."""
        self._calls.ask(lambda _: None, "sentinel_replicas", host)

    def primary_above(self, host: str) -> Address | None:
        """Return a host's primary if the host has just been told that this node is a replica."""
        if self._hosts.get(host, 0) <= self._backend.now_ns():
            return None
        nodes = self.nodes_for(host)
        return nodes[0].address if nodes and not nodes[0].is_self else None

    def reword(self, client: Connection, refusal: bytes) -> bytes:
        """Turn -NOREPLICAS into -READONLY for a client that should ask for another primary.

        After the former, clients keep their connection, and a worker of Celery exits.
        """
        if client.host not in self._hosts or client.is_readonly:
            return refusal
        if self.nodes_for(client.host) and not self._backend.is_detoured:
            return refusal
        return b"-READONLY " + refusal.removeprefix(NO_REPLICAS)

    def _add_host(self, peer: NodeId, host: str) -> None:
        if not self._hosts:
            self._living = self._living_addresses()
            self._was_unfit = self._is_unfit()
            self._backend.set_timer(RESP_SENTINEL_TICK_MS, self._tick)
        self._hosts[host] = self._hosts.pop(host, 0)
        if len(self._hosts) > RESP_SENTINEL_HOSTS_MAX:
            del self._hosts[next(iter(self._hosts))]

    def _on_replicas_listed(self, peer: NodeId, host: str) -> None:
        self._add_host(peer, host)
        self._hosts[host] = self._backend.now_ns() + RESP_SENTINEL_REPLICA_MS * 1_000_000

    def _tick(self) -> None:
        self._backend.set_timer(RESP_SENTINEL_TICK_MS, self._tick)
        was_unfit, self._was_unfit = self._was_unfit, self._is_unfit()
        if self._was_unfit and not was_unfit:
            for client in self._users():
                if not client.is_readonly:  # Its reads go on at level ONE.
                    client.end()
        living = self._living_addresses()
        if living != self._living and self.nodes_for(""):
            for address in self._living:
                if address not in living:
                    self._publish_switch(address)
            self._living = living

    def _is_unfit(self) -> bool:
        return self._backend.is_cut_off or self._backend.is_detoured

    def _publish_switch(self, dead: Address) -> None:
        """Name each host's primary, whichever node died: a client may have been sent to any."""
        nodes_for = cache(self.nodes_for)
        for client in self._users():
            if any(client.subscribed):
                primary = nodes_for(client.host)[0].address
                for channel, words in (
                    (b"+sdown", ("master", self.name, *dead)),  # node-redis hears only this.
                    (SWITCH_MASTER, (self.name, *dead, *primary)),
                ):
                    message = " ".join(map(str, words)).encode()
                    self._subscriptions.deliver_to(client, channel, message)

    def _users(self) -> list[Connection]:
        return [client for client in self._clients.values() if client.host in self._hosts]

    def _living_addresses(self) -> list[Address]:
        """Suspects count as living, or a node that is being cut off would call clients to itself."""
        dead = self._backend.dead_nodes
        places = self._backend.places("resp")
        return [each.address for each in places if not (each.node in dead or each.is_detoured)]
