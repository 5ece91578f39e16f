"""Chord on a running node (`anel.node.parts`): routing, serving lookups and tracing routes.

A node imports this module through `anel.registry` when it is first needed: when this node or
another routes by Chord, or when a user asks for a route.
"""

from collections.abc import Iterator

from anel.doors.http.backend import (
    Found,
    HopReport,
    LookupReport,
    LookupsReport,
    RouteReport,
    VisitReport,
)
from anel.env import NodeId, short
from anel.errors import ConfigurationError, InvalidRequest, NotReady, RequestFailed
from anel.lab.fingers import lookup
from anel.lab.fingers.router import Router
from anel.lab.modes.own_place import OwnPlace
from anel.lab.modes.route_trace import RouteTracer, Trace, Visit
from anel.node.parts import NodeParts


class ChordOnNode:
    """The Chord components of one node.

    Attributes:
        router: Finds replicas by Chord's fingers.
        tracer: Traces Chord routes for display.
    """

    def __init__(self, node: NodeParts) -> None:
        self._node = node
        place = OwnPlace(node.ring)
        is_alive = node.membership.is_alive
        self.router = Router(node.env, node.requests, place, is_alive=is_alive)
        self.tracer = RouteTracer(node.env, node.requests, node.ring, node.settings.node)
        self.on_route_find = self.router.on_route_find
        self.on_route_step = self.tracer.on_route_step

    def measures(self) -> Iterator[tuple[str, str, float]]:
        """Yield the lookup metrics as (name, label value, value)."""
        router = self.router
        yield "anel_lookups_total", "", router.lookups
        yield "anel_lookup_hops_total", "", router.hops
        yield "anel_lookups_failed_total", "", router.failures
        yield "anel_lookup_cache_total", "hit", router.hits
        yield "anel_lookup_cache_total", "miss", router.waited
        yield "anel_lookup_cached_ranges", "", router.known

    def lookups_report(self) -> LookupsReport:
        """Report the router's lookup, hop and cache counters."""
        router = self.router
        return LookupsReport(
            lookups=router.lookups,
            hops=router.hops,
            failed=router.failures,
            hits=router.hits,
            misses=router.waited,
            ranges=router.known,
        )

    def trace(
        self, report: LookupReport, bits: int, done: Found, start: int | None = None
    ) -> None:
        """Add a key's route to a lookup report.

        Under Chord routing this is the real lookup. Otherwise it is the route that Chord would
        take, traced for comparison.

        Raises:
            InvalidRequest: The ring's vnodes do not fit identifiers of `bits` bits.
        """
        if self._node.settings.routing == "chord":
            self.add_hops(report, done)
            return

        def traced(found: Trace | RequestFailed) -> None:
            if isinstance(found, RequestFailed):
                done(found)
                return
            visits = [_visit(visit) for visit in found.visits]
            one_hop = found.one_hop and _visit(found.one_hop)
            report.route = RouteReport(
                str(found.key), found.bits, visits, one_hop, found.failure
            )
            done(report)

        up = (NodeId(bytes.fromhex(each.id)) for each in report.replicas if each.state == "up")
        try:
            self.tracer.trace(int(report.token), bits, traced, start, next(up, None))
        except ConfigurationError as error:
            raise InvalidRequest(f"{error}; leave the number of bits out") from error

    def add_hops(self, report: LookupReport, done: Found) -> None:
        """Look up the report's token without the cache, and add the hops to the report."""
        name = report.table.partition(".")[0]
        keyspace = self._node.schema.keyspace(name)
        if keyspace is None:
            done(NotReady(f"there is no keyspace {name}, so nobody holds the key"))
            return

        def looked_up(found: lookup.Found) -> None:
            if found.range is None:
                way = ", ".join(short(hop.node) for hop in found.way) or "nobody"
                done(NotReady(f"no node that was asked knows who holds the key: {way}"))
                return
            report.hops = [HopReport(hop.node.hex(), hop.took_us) for hop in found.way]
            done(report)

        self.router.trace(int(report.token), keyspace.replication, looked_up)


def _visit(visit: Visit) -> VisitReport:
    return VisitReport(str(visit.position), visit.node.hex(), visit.entry, visit.took_us)
