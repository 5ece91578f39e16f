"""The one verdict on a ring's health, as one node sees it: well, at risk or failing.

A ring is *well* while there is no finding (`anel.node.health.causes`). It is *failing* while some
keys have no majority of their replicas, or a finding says what else fails. Otherwise it is *at risk*.

Source: docs/design/health.md#the-verdict.
"""

import logging
from collections.abc import Callable, Iterable, Sequence
from enum import IntEnum
from typing import NamedTuple

from anel.data.replication import Replication
from anel.data.schema.schema import Keyspace
from anel.env import NodeId
from anel.internode.handshake import ClockConflict, Hello
from anel.metadata.built_in_placement import may_hold_rows
from anel.node.health.availability import Availability, Cut, Margin
from anel.node.health.causes import CAUSES, Evidence, Finding, keys_text, lost_ring
from anel.node.health.detour import Detour
from anel.node.health.forecast import Forecast
from anel.node.health.monitor import Monitor
from anel.node.health.refillable import can_be_refilled
from anel.node.health.relays import Relays
from anel.node.parts import NodeParts

_JUDGE_BEATS = 10  # For the log and for `since_s`, while nobody asks.
_WAIT_BEATS = 5  # Between two looks at what a ring without Raft groups waits for.
# Users' keyspaces are named up to the maximum, and Anel's own only up to the minimum.
_KEYSPACES_NAMED_MIN, _KEYSPACES_NAMED_MAX = 3, 8

_log = logging.getLogger("anel.node")


class State(IntEnum):
    """The numbers are the values of the metric `anel_health`."""

    WELL = 0
    AT_RISK = 1
    FAILING = 2

    def __str__(self) -> str:
        return self.name.lower().replace("_", " ")


class Verdict(NamedTuple):
    """How a ring is.

    Attributes:
        effect: What fails, or what one more failure would stop; empty if the ring is well.
        since_s: For how long this node has seen the ring in this state.
        findings: What is wrong, the most urgent first.
    """

    state: State
    effect: str
    since_s: float
    findings: Sequence[Finding]

    @property
    def absent(self) -> tuple[NodeId, ...]:
        """The nodes that count in no quorum, or in none of serial tables."""
        return _absent(self.findings, is_serial=True)

    @property
    def cuts(self) -> list[Cut]:
        return [finding.cut for finding in self.findings if finding.cut]

    def absent_in(self, keyspace: Keyspace) -> tuple[NodeId, ...]:
        """Return the nodes that count in no quorum of some table of a keyspace."""
        return _absent(self.findings, is_serial=_has_serial_table(keyspace))


class Health:
    """Measures a node, judges its ring, and sends its clients away while it is the weak spot.

    Attributes:
        clock_conflicts: Lists the peers that cannot connect because of clock skew. Only a real
            transport knows of them.
        clock_doubt: Returns why this node's clock may be wrong, or ""; that needs one too.
        refused_peers: Lists the hellos that a real transport has refused lately.
        expired_certificates: Lists the findings about TLS, which only a real process has.
    """

    def __init__(self, node: NodeParts) -> None:
        self._node = node
        self._state = State.WELL
        self._since_ns = node.env.now_ns()
        self._beats = 0
        self._signs = 0, False  # Cheap hints that the verdict may have changed.
        self._logged_stoppage = ""
        self.relays = Relays(node)
        self.monitor = Monitor(node, self.relays)
        self.forecast = Forecast(node)
        self.detour = Detour(node, self.monitor)
        self.clock_conflicts: Callable[[], Iterable[ClockConflict]] = tuple
        self.clock_doubt: Callable[[], str] = str
        self.refused_peers: Callable[[], Iterable[Hello]] = tuple
        self.expired_certificates: Callable[[], Iterable[Finding]] = tuple

    def _give_up_unreadable_store(self) -> None:
        node, triage = self._node, self._node.store.triage
        is_refillable = triage.is_lasting and can_be_refilled(
            node, self.monitor, node.settings.node
        )
        if note := triage.verdict(can_be_refilled=is_refillable):
            node.store.distrust(note)

    def beat(self) -> None:
        """Do the work of one second."""
        self.monitor.measure(is_detoured=bool(self.detour.reason))
        self.detour.review()
        self._give_up_unreadable_store()
        self._beats += 1
        signs = len(self._node.membership.dead), self.monitor.has_unhealthy
        if self._beats % _JUDGE_BEATS == 0 or signs != self._signs:
            self._signs = signs
            self.verdict()
        if self._beats % _WAIT_BEATS == 0 and not self._node.groups.is_on:
            self._log_stoppage()

    def stoppage(self) -> str:
        """Return the first finding that keeps this node out of service, with its remedy, or ""."""
        for finding in self.findings():
            if finding.stops_service:
                return f"{finding.text}; {finding.remedy}"
        return ""

    def _log_stoppage(self) -> None:
        if (reason := self.stoppage()) != self._logged_stoppage:
            self._logged_stoppage = reason
            _log.warning("this node serves no client: %s", reason)

    def is_detoured(self, node: NodeId) -> bool:
        """Return whether a node, which may be this one, sends its clients to others."""
        if node == self._node.settings.node:
            return bool(self.detour.reason)
        return self.monitor.report_of(node).is_detoured

    def findings(self) -> list[Finding]:
        """List what is wrong, the most urgent first."""
        node = self._node
        if not node.ring.is_formed:
            return list(lost_ring(node))
        members, unhealthy = node.membership.endpoints(), self.monitor.unhealthy()
        evidence = Evidence(
            node, members, unhealthy, self.clock_conflicts(), self.refused_peers()
        )
        findings = [finding for cause in CAUSES for finding in cause(evidence)]
        return [*self.expired_certificates(), *findings]

    def verdict(self) -> Verdict:
        """Judge the ring now."""
        findings, now_ns = self.findings(), self._node.env.now_ns()
        state, effect = self._weigh(findings) if findings else (State.WELL, "")
        if state is not self._state:
            self._state, self._since_ns = state, now_ns
            reasons = "".join(f"; {finding.text}" for finding in findings)
            _log.info("the ring is %s%s%s", state, effect and f": {effect}", reasons)
        return Verdict(state, effect, (now_ns - self._since_ns) / 1e9, findings)

    def _weigh(self, findings: Sequence[Finding]) -> tuple[State, str]:
        node = self._node
        if not node.ring.is_formed:
            return State.FAILING, findings[0].failure
        margins = self._margins(findings)
        failures = [finding.failure for finding in findings if finding.failure]
        if lost := _worst(margins, lambda margin: margin.lost):
            failures.insert(0, f"requests that need a majority of the copies fail for {lost}")
        if failures:
            return State.FAILING, "; ".join(failures)
        if doubtful := [each for finding in findings for each in finding.doubtful]:
            margins = self._margins(findings, doubtful)
        if at_stake := _worst(margins, lambda margin: margin.lost + margin.at_stake):
            return State.AT_RISK, f"one more failure could stop {at_stake}"
        reason = findings[0].text.partition(": ")[0]  # Without its details.
        return State.AT_RISK, f"all keys still have a spare copy, but {reason}"

    def _margins(
        self, findings: Sequence[Finding], also_absent: Sequence[NodeId] = ()
    ) -> list[tuple[Margin, list[str]]]:
        """Return the margins of all keyspaces, each with the names of those that share it."""
        node = self._node
        keyspaces: dict[tuple[Replication, tuple[NodeId, ...]], list[str]] = {}
        for keyspace in filter(may_hold_rows, node.schema.keyspaces()):
            absent = (*_absent(findings, is_serial=_has_serial_table(keyspace)), *also_absent)
            keyspaces.setdefault((keyspace.replication, absent), []).append(keyspace.name)
        return [
            (Availability(node.ring.token_map, each, node.settings.node).margin(absent), names)
            for (each, absent), names in keyspaces.items()
        ]


def _absent(findings: Sequence[Finding], *, is_serial: bool) -> tuple[NodeId, ...]:
    nodes = [node for finding in findings for node in finding.absent]
    if is_serial:
        nodes += (node for finding in findings for node in finding.lacking)
    return tuple(dict.fromkeys(nodes))


def _has_serial_table(keyspace: Keyspace) -> bool:
    return any(table.is_serial for table in keyspace.tables)


def _worst(margins: list[tuple[Margin, list[str]]], share_of: Callable[[Margin], float]) -> str:
    """Describe the greatest share of any keyspace's keys; return "" if it is 0."""
    share = max((share_of(margin) for margin, _ in margins), default=0)
    if not share:
        return ""
    if all(share_of(margin) == share for margin, _ in margins):
        return keys_text(share)
    names = [name for margin, some in margins if share_of(margin) == share for name in some]
    of_users = [name for name in names if not name.startswith("anel_")]
    names.sort(key=lambda name: name not in of_users)
    count = min(max(len(of_users), _KEYSPACES_NAMED_MIN), _KEYSPACES_NAMED_MAX)
    named, more = names[:count], len(names) - count
    listed = ", ".join(named) + (f" and {more} more" if more > 0 else "")
    return f"{keys_text(share)} of the keyspace{'s' * (len(names) > 1)} {listed}"
