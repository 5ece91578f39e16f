"""Under test: anel.cli.admin.ring_change: what is made of a change that ends otherwise than asked."""

import math
from pathlib import Path
from typing import Any

import pytest

from anel.cli.admin import ring_change
from anel.cli.contact import Contact
from anel.cli.failures import CommandFailed
from anel.errors import InvalidRequest, NotReady
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.failures import NodeFailed


class FakeRing:
    """An `anel up` of two nodes that takes orders, and what its nodes tell."""

    def __init__(self, path: Path) -> None:
        self.folder = DataFolder(str(path))
        self.orders: list[str] = []
        self.reports: list[dict[str, Any]] = []
        self.nodes = [self._node(0), self._node(1)]
        self._write()

    @staticmethod
    def _node(number: int) -> dict[str, Any]:
        return {"node": number, "node_id": f"id{number}", "http": f"h:{number}", "pid": 7}

    def _write(self) -> None:
        self.folder.write({"format": 1, "cluster_name": "test", "nodes": self.nodes})

    def tell(self, _: DataFolder, order: dict[str, Any]) -> str:
        self.orders.append(order["do"])
        if order["do"] in ("add", "replace"):
            self.nodes.append(self._node(2))
            self._write()
        return "2"

    def ask_all(self, *_: object) -> dict[str, Any]:
        """Each look gets the next report; the last one stays."""
        report = self.reports[0] if len(self.reports) == 1 else self.reports.pop(0)
        return {"h:0": report}

    def will_tell(self, epoch: int, *members: int, change: bool = False) -> None:
        nodes = [
            {"id": f"id{number}", "name": f"id{number}", "tokens": 16, "state": "up"}
            for number in members
        ]
        under_way = {"what": "", "nodes": [], "waiting_for": ""} if change else None
        self.reports.append({"epoch": epoch, "nodes": nodes, "change": under_way})


@pytest.fixture
def ring(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeRing:
    made = FakeRing(tmp_path)
    monkeypatch.setattr(ring_change, "tell", made.tell)
    monkeypatch.setattr(ring_change, "ask_all", made.ask_all)
    monkeypatch.setattr(ring_change, "LOOK_SECONDS", 0.001)
    monkeypatch.setattr(ring_change, "HEARSAY_SECONDS_MAX", 0.01)
    return made


def test_a_node_is_forgotten_once_another_has_its_place(ring: FakeRing) -> None:
    ring.will_tell(1, 0, 1)  # Has not heard of the change yet.
    ring.will_tell(2, 0, 1, change=True)
    ring.will_tell(3, 0, 2)
    assert ring_change.replace_dead(ring.folder, 1) == "2"
    assert ring.orders == ["replace", "forget"]


def test_a_node_whose_replacing_was_given_up_is_not_forgotten(ring: FakeRing) -> None:
    ring.will_tell(2, 0, 1, change=True)
    ring.will_tell(3, 0, 1)
    with pytest.raises(NodeFailed, match="was cancelled"):
        ring_change.replace_dead(ring.folder, 1)
    assert ring.orders == ["replace"]


def test_a_join_that_was_given_up_is_told(ring: FakeRing) -> None:
    ring.will_tell(2, 0, 1, change=True)
    ring.will_tell(3, 0, 1)
    with pytest.raises(NodeFailed, match="was cancelled"):
        ring_change.add_nodes(ring.folder, 1)


def test_the_only_node_of_a_ring_cannot_leave_it(
    ring: FakeRing, monkeypatch: pytest.MonkeyPatch
) -> None:
    only = {"id": "id0", "node": 0, "state": "up", "doors": {"http": "h:0"}}
    monkeypatch.setattr(ring_change, "gather", lambda *_: {"nodes": [only]})
    monkeypatch.setattr(ring_change, "SILENCE_SECONDS_MAX", 0)  # Any wait would fail at once.
    with pytest.raises(CommandFailed, match="add another first"):
        ring_change.have_leave(Contact([], ""), ring.folder, "0")


def test_who_dies_on_its_way_out_is_named(ring: FakeRing) -> None:
    said: list[str] = []
    ring.will_tell(5, 0, 1)
    ring.reports[0]["nodes"][1] |= {"tokens": 0, "state": "dead"}
    ring.reports *= 50  # For longer than the news of its leaving could take.
    ring.will_tell(6, 0)
    ring_change.Looker(["h:0"], ring.folder, said.append).until_gone("id1")
    start = f"anel start 1{ring.folder.option}"
    assert said == [f"node 1 died before it had left the ring: continue with `{start}`"]


def test_a_leaving_node_is_called_by_its_name_while_it_hands_over_rows(ring):
    said = []
    ring.will_tell(5, 0, 7)
    ring.reports[0]["nodes"][1] |= {"tokens": 0, "name": "db7", "rows": 1_200}
    ring.will_tell(6, 0)
    ring_change.Looker(["h:0"], ring.folder, said.append).until_gone("id7")
    assert said == ["node db7 hands over its last rows: 1,200 to go"]


def test_a_leaving_that_not_all_have_heard_of_is_not_given_up(ring: FakeRing) -> None:
    ring.will_tell(1, 0, 1)
    ring.will_tell(2, 0, 1, change=True)
    ring.will_tell(4, 0)
    ring_change.Looker(["h:0"], ring.folder, lambda _: None).until_gone("id1")
    ring.reports.clear()
    ring.will_tell(5, 0, 1)
    with pytest.raises(NodeFailed, match="was cancelled"):
        ring_change.Looker(["h:0"], ring.folder, lambda _: None).until_gone("id1")


def test_a_change_that_has_ended_does_not_begin_again(ring, monkeypatch):
    def report(epoch, *progress, is_over=False):
        nodes = [
            {"id": f"id{number}", "name": f"id{number}", "tokens": 16, "state": "up"}
            for number in range(3)
        ]
        parts = [{"node": "id2", "percent": percent} for percent in progress]
        change = {"what": "it joins", "nodes": parts, "waiting_for": ""}
        return {"epoch": epoch, "nodes": nodes, "change": None if is_over else change}

    done = report(3, is_over=True)
    looks = [
        {"driver": report(2), "other": report(2)},
        {"driver": report(2, 40), "other": report(2)},
        {"driver": None, "other": report(2)},
        {"driver": done, "other": report(2)},
        {"driver": done, "other": done},
    ]
    monkeypatch.setattr(ring_change, "ask_all", lambda *_: looks.pop(0))
    said = []
    ring_change.add_nodes(ring.folder, 1, say=said.append)
    assert said == ["it joins: starting", "it joins: node 2 is 40 % done"]


def status_of(epoch, *members):
    nodes = [
        {"id": f"id{at}", "node": at, "tokens": 16, "state": "up", "doors": {"http": f"h:{at}"}}
        for at in members
    ]
    return {"ring_id": "r", "epoch": epoch, "nodes": nodes, "change": None}


@pytest.mark.parametrize(
    "wait",
    [lambda looker: looker.until_gone("id7"), lambda looker: looker.until_in(["id2"])],
    ids=["gone", "in"],
)
def test_a_command_ends_once_every_node_knows_the_result(ring, monkeypatch, wait):
    before, after = status_of(5, 0, 1, 7), status_of(6, 0, 1, 2)
    looks = [{"h:0": after, "h:1": before}] * 3 + [{"h:0": after, "h:1": after}]
    monkeypatch.setattr(ring_change, "HEARSAY_SECONDS_MAX", math.inf)
    monkeypatch.setattr(ring_change, "ask_all", lambda *_: looks.pop(0))
    wait(ring_change.Looker(["h:0", "h:1"], ring.folder, print))
    assert not looks


def test_new_nodes_have_joined_once_the_rings_log_has_its_voters(ring, monkeypatch):
    after = status_of(6, 0, 1, 2)
    looks = [{"h:0": after | {"log_lacks_voters": True}}] * 3 + [{"h:0": after}]
    monkeypatch.setattr(ring_change, "HEARSAY_SECONDS_MAX", math.inf)
    monkeypatch.setattr(ring_change, "ask_all", lambda *_: looks.pop(0))
    ring_change.Looker(["h:0"], ring.folder, print).until_in(["id1", "id2"])
    assert not looks


def test_a_node_that_never_hears_the_result_does_not_hold_a_command(ring, monkeypatch):
    answers = {"h:0": status_of(6, 0, 1), "h:1": status_of(5, 0, 1, 7)}
    monkeypatch.setattr(ring_change, "ask_all", lambda *_: answers)
    said = []
    ring_change.Looker(["h:0", "h:1"], ring.folder, said.append).until_gone("id7")
    assert not said


def test_the_result_stands_if_the_commands_own_node_stops_before_all_know(ring, monkeypatch):
    looks = [{"h:0": status_of(6, 0, 1), "h:1": status_of(5, 0, 1, 7, 8)}] * 2 + [{}]
    monkeypatch.setattr(ring_change, "HEARSAY_SECONDS_MAX", math.inf)
    monkeypatch.setattr(ring_change, "ask_all", lambda *_: looks.pop(0))
    monkeypatch.setattr(ring_change, "have_all_left", lambda _: True)
    ring_change.Looker(["h:0", "h:1"], ring.folder, print).until_gone("id7", "id8")
    assert not looks


def test_a_node_that_waits_to_join_does_not_say_who_is_gone(ring, monkeypatch):
    monkeypatch.setattr(ring_change, "ask_all", lambda *_: {"h:0": status_of(0, 0)})
    assert not ring_change.Looker(["h:0"], ring.folder, print).gone_among(["id7"])


@pytest.mark.parametrize("names", [["7"], ["7", "8"]])
@pytest.mark.parametrize("if_member", [False, True])
def test_a_node_that_has_just_left_does_not_fail_the_command(
    ring, monkeypatch, capsys, names, if_member
):
    members = [0, 8]  # Node 7 has left, which the node that is asked first does not know.

    def change(_contact, _method, path, body):
        if "id7" in body["nodes"]:
            raise InvalidRequest("node 'id7' is not in the ring")
        if path == "/ring":
            members.remove(8)
        return {"receivers": 0}

    first_looks = [status_of(5, 0, 7, 8)]
    monkeypatch.setattr(ring_change, "gather", lambda *_: first_looks.pop())
    monkeypatch.setattr(ring_change, "ask_all", lambda *_: {"h:0": status_of(6, *members)})
    monkeypatch.setattr(Contact, "change", change)
    contact = Contact(["h:0", "h:8"], "")
    ring_change.leave(contact, ring.folder, *names, if_member=if_member, as_json=False)
    assert "left the ring" in capsys.readouterr().out
    assert members == ([0] if "8" in names else [0, 8])


def test_the_refusal_to_let_a_member_leave_is_passed_on(ring, monkeypatch):
    def change(*_):
        raise InvalidRequest("no room")

    monkeypatch.setattr(ring_change, "gather", lambda *_: status_of(5, 0, 7))
    monkeypatch.setattr(ring_change, "ask_all", lambda *_: {"h:0": status_of(5, 0, 7)})
    monkeypatch.setattr(Contact, "change", change)
    with pytest.raises(InvalidRequest, match="no room"):
        ring_change.have_leave(Contact(["h:0"], ""), ring.folder, "7")


def test_process_0_does_not_leave_before_the_rest_of_its_machine(
    ring: FakeRing, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes = [
        {"id": f"id{at}", "machine": "db1", "process": at, "doors": {"http": f"h:{at}"}}
        for at in (0, 1)
    ]
    monkeypatch.setattr(ring_change, "gather", lambda *_: {"nodes": nodes})
    with pytest.raises(CommandFailed, match="`anel leave db1`"):
        ring_change.leave(Contact([], ""), ring.folder, "db1/0", as_json=False)


@pytest.mark.parametrize("told", [{"lost_redundancy": "too few"}, {"lost_redundancy": ""}, {}])
def test_a_plan_that_loses_redundancy_is_warned_of(told, capsys):
    contact = Contact([], "")
    contact.change = lambda *_: {"receivers": 0, **told}
    ring_change.dry_run(contact, {"do": "leave"}, as_json=False)
    assert ("warning: too few, so" in capsys.readouterr().err) == any(told.values())


def test_only_a_layout_of_groups_waits_for_a_ring_that_is_not_ready(monkeypatch, capsys):
    monkeypatch.setattr(ring_change, "LOOK_SECONDS", 0)
    refusals = [NotReady("switching")] * 3

    def change(*_):
        if refusals:
            raise refusals.pop()

    contact = Contact([], "")
    contact.change = change
    with pytest.raises(NotReady):
        ring_change.order(contact, "give_up", as_json=False)
    ring_change.order(contact, "groups_per_set", as_json=False)
    assert not refusals
    assert capsys.readouterr().err == "switching\n"
