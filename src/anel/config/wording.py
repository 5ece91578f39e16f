"""Helpers that phrase the error messages about a node's settings."""

import re

_TYPES = {
    "int": "a whole number",
    "float": "a number",
    "str": 'text ("...")',
    "bool": "true or false",
    "array": "a list ([...])",
    "object": "a table",
}


def did_you_mean(name: str, known: list[str], likeness: float = 0.6) -> str:
    """Return " (did you mean NAME?)" for the known name that is most alike, if any is."""
    from difflib import get_close_matches

    near = get_close_matches(name, known, 1, likeness)
    return f" (did you mean {near[0]}?)" if near else ""


def in_plain_words(text: str) -> str:
    """Reword a message of msgspec: "Expected `int`" becomes "expected a whole number"."""
    text = re.sub(r"`\w+( \| \w+)+`", lambda union: union[0].replace(" | ", "` or `"), text)
    for word, meaning in _TYPES.items():
        text = text.replace(f"`{word}`", meaning)
    return text[0].lower() + text[1:]
