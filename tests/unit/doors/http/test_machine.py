"""Under test: anel.doors.http.machine: `/metrics` and `/readyz` speak for all processes."""

from base64 import b64encode

import pytest
from prometheus_client.parser import text_string_to_metric_families

from anel.doors.http.door import StatusDoor
from anel.doors.http.machine import Machine
from tests.kit.logins import logins, role
from tests.unit.doors.http.node import Browser, FakeNode, lone_entrance, status_of

ANA = "Basic " + b64encode(b"ana:secret").decode()


class Process:
    """One of a machine's processes; the first one is given the others, or None for a dead one."""

    def __init__(self, process, others=(), passwords="off"):
        self.process = process
        self._others = dict(enumerate(others, 1))
        self.node = FakeNode()
        known = logins(role("ana", "secret"), passwords=passwords)
        machine = Machine(self, known.roles)
        self.door = StatusDoor(self.node, [], int, lone_entrance(known), machine=machine)
        self.browser = Browser(self.node, known, self.door)

    def ask(self, question, done):
        answers = dict.fromkeys(self._others, b"")
        for number, other in self._others.items():
            if other is not None:
                other.door.answer_sibling(
                    question, lambda got, n=number: answers.update({n: got})
                )
        done(answers)


def samples(response):
    text = response.partition(b"\r\n\r\n")[2].decode()
    families = list(text_string_to_metric_families(text))
    assert len({family.name for family in families}) == len(families)
    return {
        family.name: [(each.labels, each.value) for each in family.samples]
        for family in families
    }


@pytest.mark.parametrize("passwords", ["off", "required"])
def test_one_scrape_gives_all_processes(passwords):
    first = Process(0, [None, Process(2, passwords=passwords)], passwords)
    found = samples(first.browser.ask("GET", "/metrics", Authorization=ANA))
    assert found["anel_ready"] == [
        ({"process": "0"}, 1),
        ({"process": "1"}, 0),
        ({"process": "2"}, 1),
    ]
    assert found["anel_nodes"] == [({"process": each, "state": "alive"}, 2) for each in "02"]


def test_a_scrape_without_a_login_asks_no_other_process():
    first = Process(0, [Process(1)], "required")
    assert status_of(first.browser.ask("GET", "/metrics")) == 401


def test_a_machine_is_ready_once_all_its_processes_are():
    second = Process(1)
    first = Process(0, [second])
    assert status_of(first.browser.ask("GET", "/readyz")) == 200
    second.node.waits_for = "the node is joining"
    assert b"process 1: the node is joining" in first.browser.ask("GET", "/readyz")
    assert status_of(first.browser.ask("GET", "/healthz")) == 200
    assert b"process 1 does not answer" in Process(0, [None]).browser.ask("GET", "/readyz")


def test_an_unauthenticated_client_is_not_told_which_process_is_missing():
    response = Process(0, [None], "required").browser.ask("GET", "/readyz")
    assert (status_of(response), b"process" in response) == (503, False)
