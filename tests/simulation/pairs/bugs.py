"""Planted bugs that break the atomicity of requests. Each takes a `pytest.MonkeyPatch`."""

from msgspec.structs import replace

from anel.doors.aws.documents import Collection
from anel.doors.aws.sqs.service import OPERATIONS
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.statements.select.partition_reads import PartitionRanges
from anel.doors.cql.statements.select.select_run import SelectRun
from anel.doors.http.files.store import FileStore
from anel.doors.kafka.topics import evaluator as topics
from anel.doors.kit.objects.evaluator import Shard
from anel.programs.transactions import steps
from anel.raft import evaluation
from anel.raft.leading.long_program import LongProgram


def long_programs_hold_nothing(patch):
    patch.setattr(LongProgram, "holds", lambda *_: False)


def locks_are_passed(patch):
    for module in (evaluation, steps):
        patch.setattr(module, "require_unlocked", lambda _: None)


def ranges_are_read_apart(patch):
    patch.setattr(Catalog, "joins_ranges", lambda *_: False)


def short_reads_are_continued(patch):
    patch.setattr(PartitionRanges, "could_be_longer", lambda *_: False)
    patch.setattr(SelectRun, "_lengthens", lambda *_, **__: False)
    patch.setattr(SelectRun, "_note_part", lambda *_: None)


def copies_trust_their_source(patch):
    patch.setattr(Shard, "_check_source", lambda *_: None)


def messages_are_hidden_in_a_second_step(patch):
    receive = OPERATIONS["ReceiveMessage"]

    async def run(context, request):
        reply = await receive.run(context, request | {"VisibilityTimeout": 0})
        await receive.run(context, request)
        return reply

    patch.setitem(OPERATIONS, "ReceiveMessage", receive._replace(run=run))


def documents_are_overwritten(patch):
    real = Collection.replace

    async def overwrite(documents, old, content):
        return await real(documents, await documents.get(old.name), content)

    patch.setattr(Collection, "replace", overwrite)


def topics_are_overwritten(patch):
    swap = topics._swap

    def overwrite(rows, old, new, now_ms):
        return swap(rows, old and rows.get(topics.topic_row(new.name), type(new)), new, now_ms)

    patch.setattr(topics, "_swap", overwrite)


def files_are_matched_only_before_the_upload(patch):
    real = FileStore.change
    patch.setattr(
        FileStore,
        "change",
        lambda store, path, it: real(store, path, replace(it, matching=None)),
    )
