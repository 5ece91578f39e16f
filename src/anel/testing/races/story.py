"""Tells a race as a story: the two calls side by side, what a user would see, and the remedy."""

import re
from collections.abc import Iterator, Sequence
from itertools import compress

from anel.testing.explore import RACE
from anel.testing.explore.origins import Line
from anel.testing.explore.report import COMMANDS_MAX, table, wrapped
from anel.testing.explore.statements import shortened
from anel.testing.races.excerpts import excerpt
from anel.testing.races.requests import Request
from anel.testing.races.runs import Outcome, Pair
from anel.testing.races.search import Race
from anel.testing.races.stored import Fact
from anel.testing.races.validator import Difference
from anel.testing.races.values import Plain, text_of

_VALUE_CHARS_MAX = 90
_CELL_CHARS_MAX = 36  # Two columns and a file's name fit the report's width.
_EVENTS_MAX = 12
_PLACES_MAX = 3
_LONG_ID = re.compile(r"\b([0-9a-f]{4})[0-9a-f-]{20,}")

_REMEDIES = {
    "redis": "Decide and write in one step: with a command such as INCR, or SET with NX or XX, whose "
    "reply tells who came first, with a script, or with WATCH before the read and MULTI around "
    "the write.",
    "dynamodb": "Let DynamoDB check what you have read: give the write a ConditionExpression, such "
    "as attribute_not_exists or a version, and handle ConditionalCheckFailedException. To change "
    "single attributes or to count, use UpdateItem with SET or ADD.",
    "s3": 'Make the write conditional: IfNoneMatch="*" creates an object only once, and IfMatch '
    "with the ETag that you have read replaces it only if it is unchanged. After "
    "PreconditionFailed, read again or report the conflict.",
    "cql": "Use a lightweight transaction: INSERT with IF NOT EXISTS, or UPDATE with IF and the "
    "value that you have read. Look at was_applied, and read again or report the conflict.",
    "sqs": "Claim the work with a conditional write before you send or handle its message, and go "
    "on only if the claim succeeds. A FIFO queue also drops a second message with the same "
    "MessageDeduplicationId for five minutes.",
}
_TAKE_ONCE = (
    "Read and delete in one step with GETDEL, or go on only if the reply of DEL says that this "
    "call has deleted the key."
)
_HANDLE_LOSS = (
    "The call that loses the conditional write fails. Handle that case: read what the winner has "
    "stored, try again, or report a conflict, for example with the status 409."
)
_TOGETHER = {
    "redis": "with MULTI and EXEC, or with a script",
    "dynamodb": "with TransactWriteItems and TransactGetItems",
    "cql": "with a batch on one partition",
}


def replay_of(pair: Pair) -> str:
    return RACE + "+".join(dict.fromkeys(call.name for call in pair))


def _names(race: Race) -> list[str]:
    """Name each call by its outermost function in the application that the other lacks."""
    first = race.outcome.schedule.first
    others = race.outcome.requests(1 - first)
    other = next((each for each in others if each.is_write), others[-1] if others else None)
    stacks = [_functions(race.window[1]), _functions(other) if other else []]
    if race.pair.is_twin or stacks[0] == stacks[1]:
        return [(stacks[0] or [race.pair[first].function.__name__])[0]]
    names = []
    for own, rest, call in zip(stacks, stacks[::-1], (first, 1 - first), strict=True):
        distinct = own[:1] if own[:1] != rest[:1] else [n for n in own if n not in rest] or own
        names.append(distinct[0] if distinct else race.pair[call].function.__name__)
    return names


def _functions(request: Request) -> list[str]:
    """Return the functions on a request's stack, without decorators and middleware."""
    frames = [frame for frame in request.frames if not frame.is_wrapper] or request.frames
    return [frame.function for frame in frames]


def pattern_of(race: Race) -> str:
    frame = race.cause.frame
    return RACE + (frame.function if frame else _names(race)[0])


def place_of(race: Race) -> str:
    operation, frame = race.cause
    if frame is None:
        return f"{operation} in {_names(race)[0]}"
    return f"{operation} at {frame.line} in {frame.function}"


def entry_of(race: Race) -> str:
    """Name a race for the baseline, without line numbers or the names of tests."""
    operation, frame = race.cause
    code = (frame.line.shown, operation, frame.line.text) if frame else (operation,)
    return " ".join((pattern_of(race), *code))


def story(test: str, race: Race) -> str:
    names = _names(race)
    who = f"two calls of {names[0]}" if len(set(names)) == 1 else " and ".join(names)
    seen, usual = _symptoms(race)
    return "\n\n".join(
        [
            wrapped(f"{test} fails when {who} overlap: {_brief(seen)}."),
            table(_side_by_side(race, names)),
            table([("", *row) for row in _lines(race)]),
            wrapped(f"One after the other, {_brief(usual)}."),
            wrapped(_remedy(race)),
        ]
    )


def _symptoms(race: Race) -> tuple[str, str]:
    """Return what a user sees after the overlap, and what after the calls in turn."""
    difference = race.difference
    if difference.has_other_results:
        orders = dict.fromkeys(_results(race, each) for each in race.orders)
        return _results(race, race.outcome), "; or ".join(orders)
    if not difference.places:
        return (
            f"{_results(race, race.outcome)}, but not each of these is stored",
            "each is stored",
        )
    # If the other order explains these places, only the combination with its own is wrong.
    told = [difference] + [
        other
        for other in race.differences[1:]
        if other.places and set(other.places).isdisjoint(difference.places)
    ]
    seen, usual = zip(*(_stored(race, each) for each in told), strict=True)
    return ", and ".join(seen), "; or ".join(usual)


def _stored(race: Race, difference: Difference) -> tuple[str, str]:
    """Say what is stored after the overlap, and what after one order of the calls."""
    places = difference.places
    seen, usual = zip(
        *(_at(race, place, difference) for place in places[:_PLACES_MAX]), strict=True
    )
    more = [f"{len(places) - _PLACES_MAX} more places differ"] if places[_PLACES_MAX:] else []
    return ", and ".join([*seen, *more]), ", and ".join(dict.fromkeys(usual))


def _brief(text: str) -> str:
    return _LONG_ID.sub(r"\1..", text)


def _shown(
    race: Race, value: Plain, others: Sequence[Plain], chars_max: int = _VALUE_CHARS_MAX
) -> str:
    """Write a value down; if it is too long, only what tells it from `others`."""
    text = _brief(text_of(value))
    if len(text) > chars_max:
        text = _brief(excerpt(value, others, race.is_stable))
    return shortened(text, _VALUE_CHARS_MAX)


def _results(race: Race, outcome: Outcome) -> str:
    first = race.outcome.schedule.first
    one, two = (_result(race, outcome, call) for call in (first, 1 - first))
    if one == two:
        verb, _, rest = one.partition(" ")
        return f"both {verb.removesuffix('s')} {rest}"
    if len(set(names := _names(race))) == 1:
        return f"one {one} and the other {two}"
    # A result that is always the same has no part in the story.
    runs = (race.outcome, *race.orders)
    varies = [
        len({_result(race, run, call) for run in runs}) > 1 for call in (first, 1 - first)
    ]
    parts = [f"{names[0]} {one}", f"{names[1]} {two}"]
    return " and ".join(list(compress(parts, varies)) or parts)


def _result(race: Race, outcome: Outcome, call: int, chars_max: int = _VALUE_CHARS_MAX) -> str:
    verb, value, _ = outcome.results[call]
    others = [
        result.value
        for run in (race.outcome, *race.orders)
        for number, result in run.results.items()
        if result.verb == verb and (number == call or race.pair.is_twin)
    ]
    is_page = isinstance(value, str) and value.lstrip().startswith("<")
    is_usual_page = is_page and len({text_of(each, race.is_stable) for each in others}) == 1
    if verb != "returns" and (is_usual_page or value == ""):
        return verb
    return f"{verb} {_shown(race, value, others, chars_max - len(verb) - 1)}"


def _at(race: Race, place: str, difference: Difference) -> tuple[str, str]:
    """Say what a place holds after the overlap, and what after the calls in turn."""
    found, wanted = (
        [fact for fact in facts if fact.place == place]
        for facts in (difference.extra, difference.missing)
    )
    verb = "gets" if place.startswith(("the channel", "the topic")) else "holds"
    seen, usual = _listed(race, found, wanted), _listed(race, wanted, found)
    if not found:
        return f"{place} lacks {usual}", f"{place} {verb} that"
    if not wanted:
        is_addition = any(fact.place == place for fact in difference.order.facts)
        return (
            f"{place} {'also ' * is_addition}{verb} {seen}",
            f"{place} does not {verb[:-1]} that",
        )
    return f"{place} {verb} {seen}", f"{place} {verb} {usual}"


def _listed(race: Race, facts: Sequence[Fact], others: Sequence[Fact]) -> str:
    if facts and facts[0].is_remark:
        return str(facts[0].value)
    values = [fact.value for fact in others if not fact.is_remark]
    texts = [_shown(race, fact.value, values) for fact in facts if not fact.is_remark]
    more = [f"{len(texts) - _PLACES_MAX} more"] if texts[_PLACES_MAX:] else []
    return " and ".join([*texts[:_PLACES_MAX], *more])


def _side_by_side(race: Race, names: list[str]) -> list[tuple[str, ...]]:
    outcome, first = race.outcome, race.outcome.schedule.first
    titles = names if len(set(names)) > 1 else ["first call", "second call"]
    rows: list[tuple[str, ...]] = [("", "", *titles)]
    shown, skipped = _telling(race), 0
    for event in outcome.events:
        if event not in shown:
            skipped += 1
            continue
        rows += [("", f"({skipped} more)")] if skipped else []
        skipped = 0
        if isinstance(event, Request):
            call, steps = event.caller, list(_steps(race, event))
        else:
            call, steps = event, [(None, _result(race, outcome, event, _CELL_CHARS_MAX))]
        mark = ">" if event is race.window[1] else ""
        for line, text in steps:
            place = str(line or "").rpartition("/")[2]
            cell = shortened(_brief(text), _CELL_CHARS_MAX)
            rows.append((mark, place, cell, "") if call == first else (mark, place, "", cell))
            mark = ""
    return rows


def _steps(race: Race, request: Request) -> Iterator[tuple[Line | None, str]]:
    """Yield a request's line and text, and for a pipeline also those of its commands."""
    line = request.frames[-1].line if request.frames else None
    if not request.queued:
        yield line, _request(race, request)
        return
    title = "MULTI/EXEC" if request.operation == "EXEC" else "pipeline"
    yield line, f"{title} -> {request.error}" if request.error else title
    answers = request.answer if isinstance(request.answer, list) else []
    positions = _telling_commands(race, request)
    for at in positions:
        command = request.queued[at]
        text = f"  {command.name} {command.key}".rstrip()
        if at < len(answers):
            text += f" -> {text_of(answers[at])}"
        yield command.line, text
    if skipped := len(request.queued) - len(positions):
        yield None, f"  ({skipped} more)"


def _telling_commands(race: Race, request: Request) -> list[int]:
    """Return the positions of a pipeline's commands to show, preferring the contested keys."""
    before, after = ({touch.container for touch in each.touches} for each in race.window)
    contested = before & after
    positions = list(range(len(request.queued)))
    positions.sort(key=lambda at: request.queued[at].key not in contested)
    return sorted(positions[:COMMANDS_MAX])


def _telling(race: Race) -> list[Request | int]:
    """Return the events to show: all of a short story, else those on the data that it is about."""
    events, difference = race.outcome.events, race.difference
    if len(events) <= _EVENTS_MAX:
        return events
    places = {place.split(" ", 2)[-1] for place in difference.places}
    targets = {race.window[0].target, *places}
    sites: dict[object, Request] = {}
    for each in events:
        if isinstance(each, Request) and each.target in targets:
            sites.setdefault((each.caller, each.site), each)
    writes_first = sorted(sites.values(), key=lambda request: not request.is_write)
    return [0, 1, *race.window, *writes_first[: _EVENTS_MAX - 4]]


def _request(race: Race, request: Request) -> str:
    text = f"{request.operation} {request.target}".strip()
    if request.error or (request.is_refused and request.service == "cql"):
        return f"{text} -> {request.error or 'not applied'}"
    if request.service != "redis":
        if request.is_write or request.answer is True:  # The latter is an object of S3.
            return text
        if not request.answer:
            return f"{text} -> nothing"
    others = [
        each.answer
        for run in race.orders
        for each in run.events
        if isinstance(each, Request) and each.site == request.site
    ]
    text += " -> "
    return text + _shown(race, request.answer, others, _CELL_CHARS_MAX - len(text))


def _lines(race: Race) -> Iterator[tuple[str, str]]:
    """Yield the test's lines that make the calls, and the application's around the overlap."""
    other = race.outcome.requests(1 - race.outcome.schedule.first)
    requests = [*race.window, *[each for each in other if each.is_write][:1]]
    frames = [frame for request in requests for frame in request.frames[-2:]]
    lines = [call.line for call in race.pair if call.line]
    in_application = [frame.line for frame in (*frames, race.cause.frame) if frame]
    for request in requests:
        in_application += [line for line, _ in _steps(race, request) if line]
    for line in dict.fromkeys([*lines, *sorted(in_application)]):
        yield str(line), shortened(line.text, _VALUE_CHARS_MAX)


def _remedy(race: Race) -> str:
    last, write = race.window
    for call, result in race.outcome.results.items():
        if result.is_crash and any(each.is_refused for each in race.outcome.requests(call)):
            return _HANDLE_LOSS
    if any(fact.place.startswith("the queue") for fact in race.difference.extra):
        return _REMEDIES["sqs"]
    if write.operation in ("DEL", "UNLINK") and last.operation == "GET":
        return _TAKE_ONCE
    if last.is_write or not write.is_write:
        how = _TOGETHER.get(write.service) if last.service == write.service else None
        one_step = (
            f"Make these requests one step, {how}"
            if how
            else "Hold a lock around these requests"
        )
        return f"{one_step}, or order them so that the data is valid after each one."
    return _REMEDIES.get(last.service, _REMEDIES["sqs"])
