"""Under test: what the sweeper does for groups and transactions, on a simulated ring."""

from anel.doors.kafka.groups import rows as group_rows
from anel.doors.kafka.transactions.coordinator import Coordinator
from anel.simulation.storms.kafka_storm import READERS
from tests.simulation.kafka_scenario import FIRST, SECOND, Scenario


def test_the_sweeper_finishes_a_commit_whose_node_has_died(monkeypatch):
    async def scenario(run):
        producer = run.producer("id")
        await run.write(producer, FIRST, SECOND)
        run.die_before("_finish")
        await producer.end_transaction(commits=True)

    run = Scenario(scenario, monkeypatch)
    assert run.run().complaints == []
    assert [len(read.records) for read in run.history.reads if read.is_committed][-4:] == [
        1,
        1,
        0,
        0,
    ]


def test_participants_end_a_transaction_that_their_coordinator_has_forgotten(monkeypatch):
    """A backup reads them at different moments, so a restore can leave them so."""

    async def untold(*_):
        return 0

    async def scenario(run):
        producer, member = run.producer("id"), run.member(READERS)
        await run.write(producer, FIRST, group=READERS)
        await member.commit(0, 1, producer)
        with monkeypatch.context() as patch:
            patch.setattr(Coordinator, "close_in_log", untold)
            patch.setattr(Coordinator, "close_in_group", untold)
            await producer.end_transaction(commits=False)
        await run.write(producer, SECOND)
        await producer.end_transaction(commits=True)

    run = Scenario(scenario, monkeypatch)
    assert run.run().complaints == []
    assert any(call.outcome == "UNSTABLE_OFFSET_COMMIT" for call in run.recorder.calls)


def test_the_sweeper_deletes_a_group_that_nobody_uses(monkeypatch):
    monkeypatch.setattr(group_rows, "KAFKA_GROUP_KEPT_MS", 3_000)
    monkeypatch.setattr(group_rows, "EXPIRY_STEP_MS", 1)
    offsets = []

    async def scenario(run):
        await run.member(READERS).commit(0, 7)
        for _ in range(2):
            await run.wire.sleep(2_000)
            offsets.append((await run.reader.committed(READERS, 0))[0])

    Scenario(scenario, monkeypatch).run()
    assert offsets == [7, 0]
