"""S3's objects keep their promises through storms, and the storm's checker catches planted bugs.

`python -m tools.soak objects --seeds 1000` plays more; `anel sim --objects --seed 7` shows one.
Each scenario is a hard schedule. It must end well as the code is, and badly with each of its bugs.
"""

from collections import Counter
from contextlib import nullcontext
from dataclasses import replace
from functools import partial

import pytest

from anel.data.schema.schema import S3
from anel.doors.kit.objects import intake, rows
from anel.doors.kit.objects.evaluator import Shard
from anel.doors.kit.objects.records import Condition, Content, Metadata
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.parts import reclaimer
from anel.doors.kit.parts.downloads import Downloads
from anel.doors.kit.parts.store import PartStore
from anel.errors import AnelError, OutcomeUnknown
from anel.files.rows import prefix_of
from anel.raft.client import RaftClient
from anel.simulation.script import Kind, Step
from anel.simulation.storm import Verdict
from anel.simulation.storms.conditional_storm import any_scripted
from anel.simulation.storms.object_storm import (
    AGE_MS,
    BUCKET,
    LEASE_MS,
    RECLAIMED_MS,
    ObjectStorm,
)
from tests.kit.planted_bugs import conditions_are_ignored
from tools.soak_courses import COURSES

pytestmark = pytest.mark.sim

A, B = "folder0/0", "folder0/1"
ALWAYS, ABSENT = Condition(), Condition(is_absent=True)


def test_storms_keep_every_promise():
    counts = Counter()
    for options in map(COURSES["objects"].options, (1, 4, 9)):  # 4 changes its ring; 9 purges.
        verdict = any_scripted(options.script()).run()
        assert verdict.complaints == [], options.command(None)
        counts.update(verdict.counts)
    for event in ("unmet conditions", "copies", "uploads", "downloads", "reclaimed"):
        assert counts[event] >= 2, event


class Scenario(ObjectStorm):
    """Three nodes in good weather, with one client that also decides when the sweeper runs."""

    def __init__(self, scenario):
        script = self.draw_script(0, nodes=3, duration_ms=1, faults=())
        options = replace(script.options, replication=3, keys=2)
        super().__init__(replace(script, options=options, steps=(Step(0, Kind.CLIENT, 0),)))
        self._scenario = scenario
        self.during_scan = None

    def _client(self):
        self.flows.wait(partial(self._scenario, self))

    async def _keep_sweeping(self):
        pass

    async def in_use(self, parts):
        """A scan that the scenario interrupts is as unlucky as can be: it sees no reference."""
        if self.during_scan is None:
            return await super().in_use(parts)
        during_scan, self.during_scan = self.during_scan, None
        await self.do(during_scan)
        return set()

    def _judge(self, healed_ms):
        complaints = self.judge_history(None) + self.ring.complaints
        return Verdict(self.seed, self.options, complaints, 0, 0, 0, 0, healed_ms)

    async def do(self, request, **arguments):
        return await self.call(partial(request, **arguments))

    async def sweep_later(self, times=1):
        for _ in range(times):
            await self.flows.sleep(AGE_MS + 100)
            await self.sweep()


async def object_is_renamed_past_every_scan(run):
    await run.do(run.put, key=A, condition=ALWAYS)
    for source, key in [(A, B), (B, A)] * 2:
        run.during_scan = partial(run.rename, source=source, key=key)
        await run.sweep_later()


async def name_comes_after_the_sweep(run):
    content = await run.do(lambda store: store.write(b"late"))
    await run.sweep_later(3)
    await run.do(run._name, key=A, content=content, data=b"late", condition=ALWAYS)


async def upload_stays_open(run):
    upload = await run.do(lambda store: store.create_upload(BUCKET, A, Metadata()))
    content = await run.do(lambda store: store.write(b"part"))
    part = await run.do(lambda store: store.put_part(BUCKET, A, upload.id, 1, content, "1"))
    await run.sweep_later(3)
    etag = run._new_etag(b"part")
    await run.do(
        lambda store: run._record_write(
            A, etag, ALWAYS, store.complete_upload(BUCKET, A, upload.id, [part], etag)
        )
    )


async def object_is_replaced(run):
    for _ in range(2):
        await run.do(run.put, key=A, condition=ALWAYS)
    await run.flows.sleep(LEASE_MS)


async def overwrite_during(run, request):
    """Overwrite A through one node, just after a request has read it through another."""
    await run.do(run.put, key=A, condition=ALWAYS)
    first, second, _ = run.ring.machines
    run.flows.start(partial(run.call, request, first))
    await run.flows.sleep(RECLAIMED_MS // 6)
    await run.call(partial(run.put, key=A, condition=ALWAYS), second)
    await run.flows.sleep(3 * RECLAIMED_MS)


async def source_is_replaced_before_its_renewal(run):
    await overwrite_during(run, partial(run.copy, source=A, key=B, pause_ms=RECLAIMED_MS))


async def object_is_replaced_during_its_download(run):
    await overwrite_during(run, partial(run.download, key=A, pause_ms=RECLAIMED_MS))


async def object_is_replaced_while_its_lookup_is_answered(run):
    async def download(store):
        answer = store.run

        async def answer_late(*arguments):
            found = await answer(*arguments)
            await store.ring.sleep(RECLAIMED_MS)
            return found

        store.run = answer_late
        await run.download(store, A, pause_ms=0)

    await overwrite_during(run, download)


async def original_is_deleted(run):
    await run.do(run.put, key=A, condition=ALWAYS)
    await run.do(run.rename, source=A, key=B)
    await run.flows.sleep(RECLAIMED_MS)


async def two_clients_take_a_lock(run):
    for _ in range(2):
        await run.do(run.put, key=A, condition=ABSENT)
    await run.do(run.delete, key=A)


async def reply_to_a_put_is_lost(run):
    """A follower's put is applied, but that node hears none of its leader's replies."""
    shard = rows.shard_of(BUCKET, A)
    prefix = prefix_of(run.ring.machines[0].node.schema.table(S3, rows.OBJECTS), shard)
    follower = next(it for it in run.ring.machines if not it.node.groups.owner_of(prefix).lead)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RaftClient, "on_reply", lambda *_: None)
        outcome = await run.call(partial(run.put, key=A, condition=ABSENT), follower)
    assert isinstance(outcome, OutcomeUnknown)
    await run.flows.sleep(RECLAIMED_MS)


def a_put_in_doubt_counts_as_refused(patch):
    patch.setattr(intake, "_REFUSALS", AnelError)


def copies_renew_nothing(patch):
    async def renew(*_):
        pass

    patch.setattr(PartStore, "renew", renew)


def a_copy_skips_its_second_read(patch):
    async def share(store, bucket, key):
        not_after_ms = store.parts.lease_end_ms()
        source = await store.get(bucket, key)
        await store.parts.renew(source.extents)
        return source, Content(source.extents, not_after_ms)

    patch.setattr(ObjectStore, "share", share)


def parts_go_under_a_download(patch):
    patch.setattr(Downloads, "begin", lambda *_: None)


def lookups_are_not_reported(patch):
    patch.setattr(Downloads, "lookup", lambda _: nullcontext())


def renewals_are_overlooked(patch):
    patch.setattr(reclaimer, "is_as_uploaded", lambda _: True)


def leases_never_end(patch):
    patch.setattr(Shard, "_check_lease", lambda *_: None)


def uploads_are_not_scanned(patch):
    versions_in = rows.versions_in
    patch.setattr(
        rows,
        "versions_in",
        lambda suffix, raw: versions_in(suffix, raw) * (rows.kind_of(suffix) != rows.PART),
    )


def nothing_is_deleted(patch):
    async def delete(*_):
        pass

    patch.setattr(PartStore, "_delete", delete)


def deleted_keys_stay_listed(patch):
    patch.setattr(Shard, "_remove", lambda *_: None)


BUGS = [
    (reply_to_a_put_is_lost, a_put_in_doubt_counts_as_refused, "has lost bytes"),
    (object_is_renamed_past_every_scan, copies_renew_nothing, "has lost bytes"),
    (name_comes_after_the_sweep, leases_never_end, "has lost bytes"),
    (upload_stays_open, uploads_are_not_scanned, "has lost bytes"),
    (object_is_replaced, nothing_is_deleted, "never swept"),
    (
        source_is_replaced_before_its_renewal,
        a_copy_skips_its_second_read,
        f"{B} has lost bytes",
    ),
    (object_is_replaced_during_its_download, parts_go_under_a_download, "a download of"),
    (
        object_is_replaced_while_its_lookup_is_answered,
        lookups_are_not_reported,
        "a download of",
    ),
    (original_is_deleted, renewals_are_overlooked, f"{B} has lost bytes"),
    (two_clients_take_a_lock, conditions_are_ignored, f"key '{A}'"),
    (two_clients_take_a_lock, deleted_keys_stay_listed, f"key '{A}'"),
]


def name_of(value):
    return getattr(value, "__name__", "")


@pytest.mark.parametrize(
    "scenario", dict.fromkeys(scenario for scenario, _, _ in BUGS), ids=name_of
)
def test_a_hard_scenario_ends_well(scenario):
    assert Scenario(scenario).run().complaints == []


@pytest.mark.parametrize(("scenario", "bug", "complaint"), BUGS, ids=name_of)
def test_a_planted_bug_is_caught(scenario, bug, complaint, monkeypatch):
    bug(monkeypatch)
    assert complaint in "\n".join(Scenario(scenario).run().complaints)
