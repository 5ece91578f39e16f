"""An overloaded node says so once in its log, and to every node until the overload has ended."""

from types import SimpleNamespace

from anel.doors.kit.admission import Overload
from anel.node.health.causes import overload_texts
from anel.runtime.admin.overload import OverloadWatch


def test_an_overload_is_logged_once_and_gossiped_while_it_lasts(caplog):
    own = SimpleNamespace(node=b"\xab" * 16, is_alive=True, states={})
    membership = SimpleNamespace(own=own, update=own.states.update, endpoints=lambda: [own])
    now = SimpleNamespace(s=0, overload=Overload(1_200, [("10.0.0.7", 90), ("10.0.0.8", 10)]))
    door = SimpleNamespace(admissions=[SimpleNamespace(overload=lambda: now.overload)])
    watch = OverloadWatch({"resp": SimpleNamespace(door=door)}, lambda: now.s)
    for now.s in range(30):
        watch.look(membership)
    told = (
        "is overloaded: 1,200 connections wait at the resp port, where most requests come from "
        "10.0.0.7 (90 %), 10.0.0.8 (10 %)"
    )
    assert overload_texts(membership.endpoints()) == [f"node abababab {told}"]
    assert caplog.messages == [f"this node {told}"]
    now.s, now.overload = 40, None
    watch.look(membership)
    assert overload_texts(membership.endpoints()) == []
