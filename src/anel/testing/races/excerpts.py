"""Shortens a long value to the parts in which it differs from others, for a report."""

import re
from collections import Counter
from collections.abc import Callable, Iterable
from itertools import zip_longest

from anel.testing.races.values import Plain, Word, field_of, masked, text_of

_BREAK = re.compile(r"(?<=[\s,;&>])")
_CONTEXT_WORDS = 2  # How many words of a text are shown before its first difference.


def excerpt(
    value: Plain, others: Iterable[Plain], is_stable: Callable[[Word], bool], field: str = ""
) -> str:
    """Write down what tells a value from others of its type, or all of it if nothing does.

    Times and words that vary between equal runs do not count as differences.
    """

    def compared(each: Plain) -> str:
        return text_of(each, is_stable, field)

    own = compared(value)
    rivals = [each for each in others if type(each) is type(value) and compared(each) != own]
    if rivals and isinstance(value, dict):
        records = [each for each in rivals if isinstance(each, dict)]
        common = set.intersection(
            *({compared({name: each}) for name, each in record.items()} for record in records)
        )
        parts = [
            f"{name}: {excerpt(each, (r.get(name) for r in records), is_stable, field_of(name))}"
            for name, each in value.items()
            if compared({name: each}) not in common
        ]
        return f"{{{_joined(sorted(parts), len(value))}}}"
    if rivals and isinstance(value, list):
        lists = [each for each in rivals if isinstance(each, list)]
        counts, *theirs = (Counter(map(compared, each)) for each in (value, *lists))
        changed = {text for text in counts if any(c[text] != counts[text] for c in theirs)}
        absent = [each for items in lists for each in items if compared(each) not in counts]
        parts = [
            excerpt(each, absent[:1], is_stable, field)
            for each in value
            if compared(each) in changed
        ]
        return f"[{_joined(parts, len(value))}]"
    if rivals and isinstance(value, str):
        texts = [_BREAK.split(str(each)) for each in (value, *rivals)]
        columns = zip_longest(*texts, fillvalue="")
        differences = (
            at
            for at, words in enumerate(columns)
            if len({masked(word, is_stable, field) for word in words}) > 1
        )
        start = max(next(differences, 0) - _CONTEXT_WORDS, 0)
        return repr(("..." if start else "") + "".join(texts[0][start:]))
    return text_of(value)


def _joined(parts: list[str], count: int) -> str:
    return ", ".join([*parts, "..."] if len(parts) < count else parts)
