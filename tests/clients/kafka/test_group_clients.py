"""Each of Kafka's clients produces, consumes, and rebalances in a group of three processes.

The programs are in `members/`. Java's client needs JDK 25 and Maven, so its test exists only with
ANEL_JAVA=1.
"""

import os
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.clients.kit.installing import install
from tests.kit.kafka_groups import Member
from tests.process.kit.waiting import wait_until

MEMBERS = Path(__file__).parent / "members"
PARTITIONS = 6
TIMEOUT_S = 120
GO = ("franz-go", "sarama")
CLIENTS = [
    *("kafka-python", "aiokafka", "confluent-kafka", "kcat"),
    *(pytest.param(name, marks=pytest.mark.go) for name in GO),
    *["java"] * bool(os.environ.get("ANEL_JAVA")),
]


@pytest.fixture(scope="module")
def go_program(tmp_path_factory):
    built = tmp_path_factory.mktemp("go") / "member"
    install(["go", "build", "-mod=readonly", "-o", str(built), "."], MEMBERS / "go")
    return [built]


class Client:
    def __init__(self, name, program, bootstrap, topic):
        self._name, self._program, self._bootstrap, self._topic = (
            name,
            program,
            bootstrap,
            topic,
        )

    def send(self, action, values):
        """Spread values over all partitions; `transact` first sends and aborts them."""
        if self._name != "kcat":
            self._run(self._command(action), values)
            return
        options = ["-X", f"transactional.id={self._topic}"] * (action == "transact")
        for index in range(PARTITIONS):
            command = ["kcat", "-P", "-b", self._bootstrap, "-t", self._topic, "-p", str(index)]
            self._run(command + options, values[index::PARTITIONS])

    @contextmanager
    def consuming(self, output):
        command = self._command("consume")
        if self._name == "kcat":
            command = ["kcat", "-qu", "-b", self._bootstrap, "-X", "auto.offset.reset=earliest"]
            command += ["-X", "heartbeat.interval.ms=200", "-X", "auto.commit.interval.ms=200"]
            command += ["-G", self._topic, self._topic]
        with output.open("w") as file, subprocess.Popen(command, stdout=file) as process:
            try:
                yield
                process.terminate()
                assert process.wait(TIMEOUT_S) == 0
            finally:
                process.kill()

    def _command(self, action):
        return [*self._program, self._name, action, self._bootstrap, self._topic]

    def _run(self, command, values):
        lines = "".join(f"{value}\n" for value in values)
        subprocess.run(command, input=lines, text=True, check=True, timeout=TIMEOUT_S)


@pytest.mark.parametrize("name", CLIENTS)
def test_three_members_share_a_topic_and_two_take_over(
    name, request, bootstrap, wire, tmp_path
):
    program = [sys.executable, MEMBERS / "python_member.py"]
    if name in (*GO, "java"):
        program = request.getfixturevalue("go_program" if name in GO else "java_program")
    topic = wire.create(name, PARTITIONS)
    client, group = Client(name, program, bootstrap, topic), Member(wire, topic)
    outputs = [tmp_path / f"member-{number}" for number in range(3)]
    values = [f"v{number:02}" for number in range(4 * PARTITIONS)]
    first, second = values[: 2 * PARTITIONS], values[2 * PARTITIONS :]

    def is_shared_by(count):
        described = group.describe()
        shares = [_partitions_in(each["member_assignment"]) for each in described["members"]]
        return described["group_state"] == "Stable" and shares == [PARTITIONS // count] * count

    def has_committed(offset):
        offsets = [found for found, _ in group.all_committed().values()]
        return len(offsets) == PARTITIONS and min(offsets) >= offset

    def wait_for(condition):
        wait_until(condition, showing=lambda: (group.describe(), group.all_committed()))

    with ExitStack() as others:
        for output in outputs[1:]:
            others.enter_context(client.consuming(output))
        with client.consuming(outputs[0]):
            wait_for(lambda: is_shared_by(3))
            client.send("produce", first)
            wait_for(lambda: has_committed(2))
        wait_for(lambda: is_shared_by(2))
        client.send("transact", second)
        wait_for(lambda: has_committed(wire.bounds(topic)[1] - 1))

    read = [output.read_text().split() for output in outputs]
    assert [len(each) for each in read] == [4, 10, 10]
    assert sorted(value for each in read for value in each) == values


def _partitions_in(assignment):
    """Count the partitions in a consumer's assignment, which has at most one topic."""
    if not int.from_bytes(assignment[2:6], "big"):
        return 0
    at = 8 + int.from_bytes(assignment[6:8], "big")
    return int.from_bytes(assignment[at : at + 4], "big")
