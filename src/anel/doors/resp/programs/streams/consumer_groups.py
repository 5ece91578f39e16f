"""XGROUP, XREADGROUP and XACK.

Source: redis-server 7.2.11's answers.
"""

from collections import Counter, deque
from collections.abc import Iterator
from itertools import islice
from math import inf

from anel.doors.resp.programs.key_view import KeyView, RefusalError
from anel.doors.resp.programs.streams.consumer_group import NEVER, Consumer, Group
from anel.doors.resp.programs.streams.stream import (
    LAST_ID,
    NOT_KNOWN,
    ZERO_ID,
    Entry,
    Id,
    Stream,
    id_of,
)
from anel.doors.resp.programs.streams.streams import (
    ReadOptions,
    entries_reply,
    entry_reply,
    keyed_reply,
)
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER
from anel.doors.resp.protocol.numbers import INTEGER_MAX, integer_of
from anel.doors.resp.protocol.reply import OK, ONE, ZERO, array, bulk, error
from anel.limits import MIB
from anel.notices import Notice

_NO_KEY = error(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to "
    "use the MKSTREAM option to create an empty stream automatically."
)
_EXISTS = error("BUSYGROUP Consumer Group name already exists")
_READ_NEGATIVE = error("ERR value for ENTRIESREAD must be positive or -1")
_DOLLAR = error(
    "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of "
    "this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would "
    "just return an empty result set."
)
# The budgets for the new entries that one program delivers. The first is half of what a program may
# read or answer, so that a transaction has room for its other commands.
_DELIVERED_BYTES_MAX = 24 * MIB
_DELIVERED_TO_SCRIPT_BYTES_MAX = 12 * MIB  # Lua may hold a reply several times, in 64 MiB.
# With locks, the command runs again after each page that it fetches.
_DELIVERED_WITH_LOCKS_BYTES_MAX = 4 * MIB
# What an entry counts besides its words: more than its pending row, so that at most some 48,000
# of those are written.
_ENTRY_OVERHEAD_BYTES = 480
# A word's slot in a Lua table. Its framing in a reply or a row takes less.
_WORD_OVERHEAD_BYTES = 16
# A request that gets nothing records its time only so often, since that takes a write.
_SEEN_EVERY_MS = 100
_ENDS = {b"-": ZERO_ID, b"+": LAST_ID}  # SETID takes them, CREATE does not.


def _text(word: bytes) -> str:
    return word.decode("latin-1")


def group_of(view: KeyView, key: bytes, name: bytes, where: str = "") -> tuple[Stream, Group]:
    """Return a stream and a group of it.

    Raises:
        RefusalError: The stream or the group does not exist.
    """
    stream = Stream.find(view, key)
    group = None if stream is None else Group.find(stream, name)
    if stream is None or group is None:
        shown = f"key '{_text(key)}' or consumer group '{_text(name)}'"
        raise RefusalError(error(f"NOGROUP No such {shown}{where}"))
    return stream, group


def named_group(stream: Stream, name: bytes) -> Group:
    """Return a group of an existing stream.

    Raises:
        RefusalError: There is no such group.
    """
    group = Group.find(stream, name)
    if group is None:
        shown = f"'{_text(name)}' for key name '{_text(stream.key)}'"
        raise RefusalError(error(f"NOGROUP No such consumer group {shown}"))
    return group


def consumer_of(view: KeyView, stream: Stream, group: Group, name: bytes) -> Consumer:
    """Return a consumer, creating it if necessary, and update when it was last seen."""
    consumer = group.consumer(name)
    if consumer is None:
        view.tell(stream.key)
        consumer = group.add_consumer(name)
        consumer.seen_ms, consumer.active_ms = view.now_ms, NEVER
    if view.now_ms - consumer.seen_ms >= _SEEN_EVERY_MS:
        consumer.seen_ms = view.now_ms
    return consumer


def wrong_subcommand(words: list[bytes]) -> bytes:
    """Return the error for invalid arguments of a subcommand."""
    return error(
        f"ERR unknown subcommand or wrong number of arguments for '{_text(words[1])}'. "
        f"Try {_text(words[0]).upper()} HELP."
    )


# ------------------------------------------------------------------------------------- XGROUP


def xgroup(view: KeyView, words: list[bytes]) -> bytes:
    """XGROUP CREATE | SETID | DESTROY | CREATECONSUMER | DELCONSUMER key group ..."""
    action, key, name = words[1].upper(), words[2], words[3]
    makes, read = False, NOT_KNOWN
    if action in (b"CREATE", b"SETID"):
        makes, read = _group_options(words, can_make=action == b"CREATE")
    stream = Stream.find(view, key)
    if action == b"CREATE" and (stream or makes):
        return _create(view, stream or Stream.open(view, key), words, read)
    if stream is None:
        return _NO_KEY
    if action == b"DESTROY":
        group = Group.find(stream, name)
        if group is None:
            return ZERO
        group.destroy()
        view.tell(stream.key)
        return ONE
    group = named_group(stream, name)
    if action == b"SETID":
        group.last, group.read = _ENDS.get(words[4]) or _start_of(stream, words[4]), read
        reply = OK
    elif action == b"CREATECONSUMER":
        if group.consumer(words[4]) is not None:
            return ZERO
        consumer_of(view, stream, group, words[4])
        group.save()
        return ONE
    else:
        consumer = group.consumer(words[4])
        if consumer is None:
            return ZERO
        reply = b":%d\r\n" % consumer.pending
        group.delete_consumer(consumer)
    group.save()
    view.tell(stream.key)
    return reply


def _create(view: KeyView, stream: Stream, words: list[bytes], read: int) -> bytes:
    last = _start_of(stream, words[4])
    if view.find(stream.key) is None:
        stream.save()
    elif Group.find(stream, words[3]) is not None:
        return _EXISTS
    else:
        view.tell(stream.key)
    Group.make(stream, words[3], last, read, view.new_key_version)
    return OK


def _start_of(stream: Stream, word: bytes) -> Id:
    return stream.last if word == b"$" else id_of(word)


def _group_options(words: list[bytes], *, can_make: bool) -> tuple[bool, int]:
    makes, read, at = False, NOT_KNOWN, 5
    while at < len(words):
        option = words[at].upper()
        if option == b"MKSTREAM" and can_make:
            makes = True
            at += 1
        elif option == b"ENTRIESREAD" and at + 1 < len(words):
            number = integer_of(words[at + 1])
            if number is None:
                raise RefusalError(NOT_AN_INTEGER)
            if number < 0 and number != NOT_KNOWN:
                raise RefusalError(_READ_NEGATIVE)
            read = number
            at += 2
        else:
            raise RefusalError(wrong_subcommand(words))
    return makes, read


# --------------------------------------------------------------------------- XREADGROUP, XACK


def xreadgroup(view: KeyView, words: list[bytes]) -> bytes:
    """XREADGROUP GROUP group consumer [COUNT count] [BLOCK ms] [NOACK] STREAMS key ... id ..."""
    options = ReadOptions.read(words)
    keys = words[options.keys_at : options.keys_at + options.half]
    where = " in XREADGROUP with GROUP option"
    found: dict[bytes, tuple[Stream, Group]] = {}
    asked: list[tuple[Stream, Group, Id | None]] = []
    for key, word in zip(keys, words[options.keys_at + options.half :], strict=True):
        if key not in found:
            found[key] = group_of(view, key, options.group, where)
        if word in (b"$", b"+"):
            return _DOLLAR.replace(b"$", word)
        asked.append((*found[key], None if word == b">" else id_of(word)))
    replies, new = [], _new_entries(view, asked, options)
    for stream, group, after in asked:
        fresh = list(islice(new[stream.key], options.limit)) if after is None else []
        consumer = consumer_of(view, stream, group, options.consumer)
        if fresh:
            _deliver(stream, group, consumer, fresh, view.now_ms, acks=options.acks)
            replies += [bulk(stream.key), entries_reply(fresh)]
        elif after is not None:
            history = _history(stream, group, consumer, after, options.limit, view)
            replies += [bulk(stream.key), history]
        group.save()
    return keyed_reply(view, replies)


def _new_entries(
    view: KeyView, asked: list[tuple[Stream, Group, Id | None]], options: ReadOptions
) -> dict[bytes, Iterator[Entry]]:
    """Read the entries that a group has not been given yet, as far as the program's budget goes.

    The streams take turns, so that a backlog in one does not starve the others. A command always
    gets one entry, since an empty reply would say that there is none.
    """
    times = Counter(stream.key for stream, _, after in asked if after is None)
    streams = {stream.key: (stream, group) for stream, group, after in asked if after is None}
    found: dict[bytes, list[Entry]] = {key: [] for key in streams}
    turns = deque(
        (stream, stream.between(group.last.next(), LAST_ID))
        for stream, group in streams.values()
        if group.last < stream.last
    )
    bytes_max, has_any = _delivered_bytes_max(view), False
    while turns:
        if has_any and view.delivered_bytes >= bytes_max:
            view.give_notice(Notice.REDIS_SHORT_GROUP_READ)
            break
        stream, unread = turn = turns.popleft()
        if (entry := next(unread, None)) is None:
            continue
        key, has_any = stream.key, True
        names_bytes = 2 * (len(key) + len(options.consumer))
        words_bytes = sum(map(len, entry.words)) + _WORD_OVERHEAD_BYTES * len(entry.words)
        view.delivered_bytes += words_bytes + names_bytes + _ENTRY_OVERHEAD_BYTES
        found[key].append(entry)
        if entry.id < stream.last and len(found[key]) < (options.limit or inf) * times[key]:
            turns.append(turn)
    return {key: iter(entries) for key, entries in found.items()}


def _delivered_bytes_max(view: KeyView) -> int:
    if view.fetches_rows:
        return _DELIVERED_WITH_LOCKS_BYTES_MAX
    return _DELIVERED_TO_SCRIPT_BYTES_MAX if view.is_in_script else _DELIVERED_BYTES_MAX


def _deliver(
    stream: Stream,
    group: Group,
    consumer: Consumer,
    entries: list[Entry],
    now_ms: int,
    *,
    acks: bool,
) -> None:
    for id_, _ in entries:
        if group.read != NOT_KNOWN and not stream.has_gaps_after(id_):
            # The count at the first or last entry includes those that were removed unread.
            group.read = max(min(group.read + 1, INTEGER_MAX), stream.count_up_to(id_))
        else:
            group.read = stream.count_up_to(id_)
        group.last = id_
        if acks:
            group.deliver(id_, consumer, now_ms, 1)
            consumer.seen_ms = consumer.active_ms = now_ms


def _history(
    stream: Stream,
    group: Group,
    consumer: Consumer,
    after: Id,
    limit: int | None,
    view: KeyView,
) -> bytes:
    """Return the reply with a consumer's pending entries, and count them as redelivered."""
    replies = []
    for id_, pending in islice(group.owned(consumer, after.next()), limit):
        entry = stream.get(id_)
        if entry is None:
            replies.append(array([bulk(bytes(id_)), view.null_array]))
        else:
            group.deliver(id_, consumer, view.now_ms, pending.times + 1)
            replies.append(entry_reply(entry))
    return array(replies)


def xack(view: KeyView, words: list[bytes]) -> bytes:
    """XACK key group id [id ...]."""
    stream = Stream.find(view, words[1])
    group = None if stream is None else Group.find(stream, words[2])
    if group is None:
        return ZERO
    done = sum(map(group.acknowledge, [id_of(word) for word in words[3:]]))
    if done:
        group.save()
    return b":%d\r\n" % done
