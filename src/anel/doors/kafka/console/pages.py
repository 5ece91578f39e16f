"""Kafka's topics, records and consumer groups in the console (`doors.kit.views`)."""

from collections.abc import Callable, Coroutine, Iterable, Sequence
from functools import partial, wraps
from heapq import nlargest
from itertools import accumulate, chain
from typing import Any

from msgspec.structs import replace

from anel.data.schema.schema import KAFKA
from anel.doors.kafka.broker import Broker
from anel.doors.kafka.console import actions
from anel.doors.kafka.errors import KafkaError
from anel.doors.kafka.groups.lag import Lag, describe_logs, lags_of, uncommitted
from anel.doors.kafka.groups.store import Groups, Listing
from anel.doors.kafka.logs import records
from anel.doors.kafka.logs.access import is_table_key
from anel.doors.kafka.logs.commands import Describe, Reply
from anel.doors.kafka.logs.tail import READ_BYTES, Found, Tail, newest, read_from
from anel.doors.kafka.topics.topic import Topic
from anel.doors.kit.many_reads import for_each
from anel.doors.kit.views import (
    FROM_START,
    UNKNOWN,
    Browse,
    Crumb,
    Row,
    Sheet,
    cell,
    document,
    json_spellings,
    name_bytes,
    number_in,
    page_of,
    row_of,
    size_text,
    time_text,
)
from anel.errors import AnelError, InvalidRequest, NotAuthorised
from anel.limits import VIEW_PARTITIONS_MAX, VIEW_PREVIEW_CHARS, VIEW_READS_MAX, VIEW_ROWS
from anel.printable import duration_text
from anel.security.permissions import Kind

type _View = Callable[[Broker, Browse], Coroutine[Any, Any, Sheet]]
_GROUP_FACTS = ("State", "Protocol", "Members", "Lag")
_PARTITIONS = "partitions"
_NO_RECORDS = "The topic has no records."
_COLUMNS = ("Offset", "Partition", "Time", "Key", "Value")
_COUNT_NOTE = "Records are counted by offsets, including transaction markers."
_MARKS = {
    "aborted": "its transaction was aborted, so consumers of committed records skip it",
    "pending": "its transaction, or an earlier one in its partition, is still open",
}
_UNCOMMITTED_NOTE = (
    "A partition without a commit is counted from its start. "
    "A consumer that begins at the end, or that does not commit, may have less to read."
)
_FOLLOWED_PARTITIONS_MAX = 500  # Their offsets must fit into a URL.


def _guarded(kind: Kind) -> Callable[[_View], _View]:
    """Return a decorator that checks permission on the first name in a view's path.

    The view itself must leave out of its lists what the caller may not read.
    """
    return partial(_guard, kind)


def _guard(kind: Kind, view: _View) -> _View:
    """Check the caller's rights and the ring, and translate the door's errors."""

    @wraps(view)
    async def guarded(broker: Broker, request: Browse) -> Sheet:
        request.require_some(kind)
        if request.path:
            request.require(kind.path(request.path[0]))
        if broker.backend.schema.keyspace(KAFKA) is None:  # Looking creates no tables.
            if request.path:
                raise request.not_found()
            things = "topics" if kind is Kind.KAFKA_TOPIC else "consumer groups"
            return Sheet(
                note=request.empty_note(
                    things, kind.prefix_path(), "Connect with any Kafka client."
                ),
                actions=[actions.CREATE_TOPIC] * (kind is Kind.KAFKA_TOPIC),
            )
        try:
            broker.check_ring()
            return await view(broker, request)
        except KafkaError as error:
            raise InvalidRequest(str(error)) from None

    return guarded


@_guarded(Kind.KAFKA_TOPIC)
async def browse_topics(broker: Broker, request: Browse) -> Sheet:
    """Show the list of topics, or a page about one topic.

    The path after the topic's name selects the page: empty for the newest records,
    `partitions`, `partition N`, or `partition N` followed by `offset N`.
    """
    if not request.path:
        return await _topics(broker, request)
    name = request.path[0]
    topic = (await broker.topics.find([name])).get(name)
    if topic is None:
        raise request.not_found()
    _require_table(broker, request, topic)
    sheet = await _topic(broker, request, topic)
    _require_table(broker, request, topic)  # A clock that was ahead has been corrected by now.
    return sheet


def _require_table(broker: Broker, request: Browse, topic: Topic) -> None:
    for permission, resource in broker.tables.needs(topic):
        if not request.principal.may(permission, resource):
            raise NotAuthorised(f"this role lacks {permission} on the table of {topic.name}")


async def _topic(broker: Broker, request: Browse, topic: Topic) -> Sheet:
    name, *rest = request.path
    if rest[2:]:
        raise request.not_found()
    if not rest and request.after:
        return await _arrivals(broker, request, topic)
    if not rest:
        sheet = await (_search if request.filter else _newest)(broker, request, topic)
        sheet.filter, sheet.links = "Key, value or header contains", _tabs(topic)
        sheet.actions = [] if is_table_key(topic.id) else actions.of_topic(name)
        return sheet
    if rest == [_PARTITIONS]:
        return await _partitions(broker, request, topic)
    number = _number_after("partition ", rest[0])
    offset = _number_after("offset ", rest[1]) if rest[1:] else 0
    if number is None or offset is None or not topic.has(number):
        raise request.not_found()
    if rest[1:]:
        return await _record(broker, request, topic.log_key(number), offset)
    if request.after:
        return await _arrivals(broker, request, topic, number)
    return await _records(broker, request, topic, number)


def _number_after(word: str, text: str) -> int | None:
    digits = text.removeprefix(word)
    return int(digits) if digits.isascii() and digits.isdecimal() and len(digits) < 19 else None


async def _bounds(broker: Broker, topic: Topic, numbers: Iterable[int]) -> list[Reply]:
    keys = [topic.log_key(number) for number in numbers]
    return [each.checked() for each in await describe_logs(broker.ring, broker.tables, keys)]


async def _topics(broker: Broker, request: Browse) -> Sheet:
    topics = [
        each
        for name, each in (await broker.topics.all()).items()
        if request.filter in name and request.may_read(Kind.KAFKA_TOPIC.path(name))
    ]
    topics.sort(key=lambda each: each.name.startswith("_"))  # By custom, these are tools' own.
    page, cursor = page_of(topics, request.cursor)
    measured = accumulate(each.partitions for each in page)
    count = max(1, sum(total <= VIEW_PARTITIONS_MAX for total in measured))
    if page[count:]:
        page, cursor = page[:count], str(number_in(request.cursor) + count)

    async def sizes(topic: Topic) -> tuple[str, str]:
        if not all(request.principal.may(*need) for need in broker.tables.needs(topic)):
            return UNKNOWN, UNKNOWN
        return _sizes(topic, await _bounds(broker, topic, range(topic.partitions)))

    rows = []
    for topic, found in zip(page, await for_each(request.ring, page, sizes), strict=True):
        figures = (UNKNOWN, UNKNOWN) if isinstance(found, AnelError) else found
        rows.append(
            Row([topic.name, str(topic.partitions), *_cleanup(topic), *figures], [topic.name])
        )
    note = _COUNT_NOTE if rows else ""
    if not (topics or request.filter):
        note = request.empty_note("topics", Kind.KAFKA_TOPIC.prefix_path())
    return Sheet(
        ["Topic", "Partitions", "Cleanup", "Retention", "Records", "Size"],
        rows,
        filter="Name contains",
        cursor=cursor,
        note=note,
        total=len(topics),
        actions=[actions.CREATE_TOPIC],
    )


def _sizes(topic: Topic, logs: Sequence[Reply]) -> tuple[str, str]:
    count = sum(each.end - each.start for each in logs)
    size = size_text(sum(each.size_bytes for each in logs))
    return (
        f"at most {count:,}" if topic.policy.compacts and count else f"{count:,}",
        "in its table" if is_table_key(topic.id) else size,
    )


def _cleanup(topic: Topic) -> tuple[str, str]:
    retention_ms = topic.policy.retention_ms
    retention = "forever" if retention_ms < 0 else duration_text(retention_ms / 1000)
    return topic.setting("cleanup.policy"), retention


def _tabs(topic: Topic) -> list[Crumb]:
    return [
        Crumb("Newest records", [topic.name]),
        Crumb("Partitions", [topic.name, _PARTITIONS]),
    ]


async def _newest(broker: Broker, request: Browse, topic: Topic) -> Sheet:
    """Show the newest records of all partitions."""
    logs = await _bounds(broker, topic, range(topic.partitions))
    rows, has_more = await _newest_rows(broker, topic, dict(enumerate(logs)))
    note = _COUNT_NOTE + " Open a partition for older records." * has_more
    return Sheet(
        list(_COLUMNS),
        rows,
        await _topic_facts(broker, request, topic, logs),
        note=note if rows or has_more else _NO_RECORDS,
        follow=FROM_START * (topic.partitions <= _FOLLOWED_PARTITIONS_MAX),
    )


async def _topic_facts(
    broker: Broker, request: Browse, topic: Topic, logs: Sequence[Reply]
) -> list[tuple[str, str]]:
    names = ("Records", "Size", "Partitions", "Cleanup", "Retention")
    values = (*_sizes(topic, logs), f"{topic.partitions:,}", *_cleanup(topic))
    return [*zip(names, values, strict=True), *await _readers(broker, request, topic)]


def _partition_facts(log: Reply) -> list[tuple[str, str]]:
    return [("First offset", f"{log.start:,}"), ("Next offset", f"{log.end:,}")]


async def _newest_rows(
    broker: Broker, topic: Topic, logs: dict[int, Reply]
) -> tuple[list[Row], bool]:
    """Return the newest records within some partitions' bounds, and whether there are more."""
    filled = [number for number, log in logs.items() if log.start < log.end]
    numbers = nlargest(VIEW_ROWS, filled, key=lambda number: logs[number].time_ms)
    tails = [Tail(broker.logs, topic.log_key(n), logs[n], logs[n].end) for n in numbers]
    found = await newest(tails, VIEW_READS_MAX + 2 * len(tails))
    has_more = len(filled) > len(tails) or any(each.position is not None for each in tails)
    return [_row_of(topic, numbers[index], record) for index, record in found], has_more


async def _arrivals(
    broker: Broker, request: Browse, topic: Topic, partition: int | None = None
) -> Sheet:
    """Show the records that came after the offsets in `request.after`, one for each partition.

    A row stays on the page as it is, so a record is shown only once its outcome is known.
    """
    numbers = range(topic.partitions) if partition is None else [partition]
    seen = dict(zip(numbers, map(number_in, request.after.split(".")), strict=False))
    logs = await _bounds(broker, topic, numbers)
    arrived = {
        number: replace(log, start=max(log.start, seen.get(number, 0)), end=log.stable)
        for number, log in zip(numbers, logs, strict=True)
    }
    rows, has_more = await _newest_rows(broker, topic, arrived)
    if partition is None:
        facts = await _topic_facts(broker, request, topic, logs)
    else:
        facts = _partition_facts(logs[0])
    if unstable := sum(log.end - log.stable for log in logs):
        facts.append(("Held back by open transactions", f"{unstable:,}"))
    return Sheet(
        list(_COLUMNS),
        rows,
        facts,
        note="Records came faster than they can be shown, so some are left out." * has_more,
        follow=".".join(str(log.stable) for log in logs),
    )


async def _search(broker: Broker, request: Browse, topic: Topic) -> Sheet:
    """Take one step of a search, which reads partition after partition, oldest records first.

    The cursor has a partition, an offset, and the end that the partition had when the search
    reached it. Without that end, a fast producer would keep the search there for ever.
    """
    number, offset, end = map(number_in, [*request.cursor.split("."), "", ""][:3])
    spellings = [each.encode() for each in json_spellings(request.filter)]
    texts = dict.fromkeys((*spellings, name_bytes(request.filter)))
    logs = await _bounds(broker, topic, range(topic.partitions))
    rows: list[Row] = []
    reads = 0
    while number < len(logs) and reads < VIEW_READS_MAX and len(rows) < VIEW_ROWS:
        log = logs[number]
        offset, end = max(offset, log.start), min(end or log.end, log.end)
        if offset >= end:
            number, offset, end = number + 1, 0, 0
            continue
        some, following = await read_from(
            broker.logs, topic.log_key(number), offset, READ_BYTES
        )
        found = [
            each
            for each in some
            if each.offset >= offset and any(_contains(each.record, text) for text in texts)
        ]
        room, reads = VIEW_ROWS - len(rows), reads + 1
        rows += (_row_of(topic, number, each) for each in found[:room])
        offset = found[room].offset if found[room:] else following
    if number >= len(logs):
        return Sheet(list(_COLUMNS), rows, searched=1)
    sizes = [log.end - log.start for log in logs]
    searched = (sum(sizes[:number]) + offset - logs[number].start) / sum(sizes)
    return Sheet(
        list(_COLUMNS), rows, cursor=f"{number}.{offset}.{end}", searched=min(searched, 1)
    )


def _contains(record: records.Record, text: bytes) -> bool:
    headers = records.headers_of(record) if text in record.headers else ()
    return any(part and text in part for part in chain((record.key, record.value), *headers))


async def _partitions(broker: Broker, request: Browse, topic: Topic) -> Sheet:
    numbers, cursor = page_of(range(topic.partitions), request.cursor)
    rows = []
    for number, log in zip(numbers, await _bounds(broker, topic, numbers), strict=True):
        name = f"partition {number}"
        figures = (f"{each:,}" for each in (log.start, log.end, log.size_bytes))
        rows.append(Row([name, *figures], [topic.name, name]))
    return Sheet(
        ["Partition", "First offset", "Next offset", "Bytes"],
        rows,
        cursor=cursor,
        total=topic.partitions,
        links=_tabs(topic),
    )


async def _records(broker: Broker, request: Browse, topic: Topic, number: int) -> Sheet:
    """Show a partition's records, newest first or from an offset, even if uncommitted."""
    key, (log,) = topic.log_key(number), await _bounds(broker, topic, [number])
    if request.filter and not (request.filter.isascii() and request.filter.isdecimal()):
        raise InvalidRequest("an offset is a number, such as 0")
    if request.filter:
        found, position = await _from(
            broker, key, log, number_in(request.cursor or request.filter)
        )
    else:
        tail = Tail(broker.logs, key, log, number_in(request.cursor) or log.end)
        found = [record for _, record in await newest([tail], 2 * VIEW_READS_MAX)]
        position = tail.position
    return Sheet(
        ["Offset", "Time", "Key", "Value"],
        [_row_of(topic, number, record, names_partition=False) for record in found],
        _partition_facts(log),
        filter="From offset",
        cursor="" if position is None else str(position),
        links=_tabs(topic),
        follow=FROM_START,
        actions=[] if is_table_key(topic.id) else actions.of_topic(topic.name, str(number)),
    )


async def _from(
    broker: Broker, key: bytes, log: Reply, offset: int
) -> tuple[list[Found], int | None]:
    """Return a page of records from an offset on, and where the next page begins."""
    offset = max(offset, log.start)
    found: list[Found] = []
    for _ in range(VIEW_READS_MAX):
        if offset >= log.end:
            break
        some, end = await read_from(broker.logs, key, offset)
        found += (each for each in some if each.offset >= offset)
        if found[VIEW_ROWS:]:
            return found[:VIEW_ROWS], found[VIEW_ROWS].offset
        offset = end
    return found, offset if offset < log.end else None


def _row_of(topic: Topic, number: int, found: Found, *, names_partition: bool = True) -> Row:
    record, mark = found
    offset = f"{record.offset} ({mark})" if mark else str(record.offset)
    place = [offset, *[str(number)] * names_partition]
    return row_of(
        [*place, time_text(record.timestamp), record.key, record.value],
        [topic.name, f"partition {number}", f"offset {record.offset}"],
        VIEW_PREVIEW_CHARS,
    )


async def _record(broker: Broker, request: Browse, key: bytes, offset: int) -> Sheet:
    log = (await broker.logs.run(key, Describe())).checked()
    found = (
        (await read_from(broker.logs, key, offset))[0] if log.start <= offset < log.end else []
    )
    wanted = next((each for each in found if each.offset == offset), None)
    if wanted is None:
        raise request.not_found()
    record, mark = wanted
    headers = records.headers_of(record)
    page, cursor = page_of(headers, request.cursor)
    parts = {"Key": record.key, "Value": record.value}
    facts = [("Time", time_text(record.timestamp)), ("Timestamp", str(record.timestamp))]
    if mark:
        facts.insert(0, (mark.capitalize(), _MARKS[mark].capitalize()))
    facts += (
        (f"{name} size", "null" if part is None else size_text(len(part)))
        for name, part in parts.items()
    )
    return Sheet(
        ["Header", "Value"],
        [row_of(header) for header in page],
        facts,
        cursor=cursor,
        note="" if headers else "The record has no headers.",
        total=len(headers),
        documents=[document(name, part) for name, part in parts.items() if part],
    )


@_guarded(Kind.GROUP)
async def browse_groups(broker: Broker, request: Browse) -> Sheet:
    groups = await _readable_groups(request)
    if not request.path:
        matching = [each for each in groups if request.filter in each.group_id]
        page, cursor = page_of(matching, request.cursor)
        rows = []
        for group, lags in zip(page, await _visible_lags(broker, request, page), strict=True):
            topics = UNKNOWN if isinstance(lags, AnelError) else ", ".join(_topics_in(lags))
            cells = cell(group.group_id), *_summary(group, lags), cell(topics)
            rows.append(Row([*cells], [group.group_id]))
        note = "" if groups else request.empty_note("consumer groups", Kind.GROUP.prefix_path())
        return Sheet(
            ["Group", *_GROUP_FACTS, "Topics"],
            rows,
            filter="Name contains",
            cursor=cursor,
            note=note,
            total=len(matching),
        )
    found = next((each for each in groups if [each.group_id] == list(request.path)), None)
    if found is None:
        raise request.not_found()
    (lags,) = await _visible_lags(broker, request, [found])
    if isinstance(lags, AnelError):
        raise lags
    shown, cursor = page_of(lags, request.cursor)
    return Sheet(
        ["Topic", "Partition", "Committed offset", "Next offset", "Lag"],
        list(map(_lag_row, shown)),
        list(zip(_GROUP_FACTS, _summary(found, lags), strict=True)),
        cursor=cursor,
        note=_UNCOMMITTED_NOTE * bool(uncommitted(lags)),
        total=len(lags),
        actions=actions.of_group(
            found.group_id, _topics_in(lags), has_members=found.members > 0
        ),
    )


async def _readable_groups(request: Browse) -> list[Listing]:
    groups = await Groups(request.ring).listings()
    return [each for each in groups if request.may_read(Kind.GROUP.path(each.group_id))]


async def _visible_lags(
    broker: Broker, request: Browse, groups: Sequence[Listing]
) -> list[list[Lag] | AnelError]:
    """Return each group's lag, without the topics that the caller may not read."""
    found = await lags_of(request.ring, broker.tables, groups)
    hidden = {
        name
        for name, topic in broker.tables.all().items()
        if not all(request.principal.may(*need) for need in broker.tables.needs(topic))
    }

    def is_visible(lag: Lag) -> bool:
        return lag.topic not in hidden and request.may_read(Kind.KAFKA_TOPIC.path(lag.topic))

    return [it if isinstance(it, AnelError) else list(filter(is_visible, it)) for it in found]


def _topics_in(lags: Sequence[Lag]) -> list[str]:
    return list(dict.fromkeys(each.topic for each in lags))


def _lag_row(lag: Lag) -> Row:
    committed = "no commit" if lag.committed is None else f"{lag.committed:,}"
    if lag.committed is not None and lag.committed < lag.start:
        committed += f" (before the log's start, {lag.start:,})"
    return Row([lag.topic, f"{lag.partition:,}", committed, f"{lag.end:,}", f"{lag.offsets:,}"])


def _summary(group: Listing, lags: Sequence[Lag] | AnelError) -> tuple[str, ...]:
    state = group.state.name.replace("_", " ").lower()
    return state, group.type, str(group.members), _lag_text(lags)


def _lag_text(lags: Sequence[Lag] | AnelError) -> str:
    if isinstance(lags, AnelError) or not lags:  # Without a topic, nothing says what is unread.
        return UNKNOWN
    total, guessed = sum(each.offsets for each in lags), uncommitted(lags)
    return (
        f"{total:,} ({guessed:,} in partitions without a commit)" if guessed else f"{total:,}"
    )


async def _readers(broker: Broker, request: Browse, topic: Topic) -> list[tuple[str, str]]:
    """Return the lag of the groups that read a topic; only the first page of groups is searched."""
    groups = await _readable_groups(request)
    found = await lags_of(request.ring, broker.tables, groups[:VIEW_ROWS], topic.name)
    facts = [
        (f"Lag of {cell(group.group_id)}", _lag_text(lags))
        for group, lags in zip(groups, found, strict=False)
        if lags
    ]
    if groups[VIEW_ROWS:]:
        facts.append(
            ("Other groups", f"{len(groups) - VIEW_ROWS:,}, under Kafka consumer groups")
        )
    return facts
