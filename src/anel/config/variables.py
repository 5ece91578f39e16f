"""Reads the values of variables as people write them, and says which look mistaken.

A value that can be meant is taken as it is, even a password that ends in a line break. Such a value
gets a warning (docs/design/deployment.md#a-standalone-node).
"""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Literal, get_args, get_origin

from anel.config.settings import Count, Switch
from anel.config.wording import did_you_mean
from anel.printable import size_in

_TRUTHS = dict.fromkeys(("true", "yes", "on", "1"), True) | dict.fromkeys(
    ("false", "no", "off", "0"), False
)
_SIZE_SETTING = re.compile(r"_bytes(_|$)")
# Those of commands and of deploy/, and those that Kubernetes sets for a service named anel or anel-*.
_OF_OTHERS = re.compile(
    r"ANEL_(USER|PASSWORD_FILE|IMAGE|(PROXY|SOURCE|TARGET)_\w+|(\w+_)?(SERVICE_(HOST|PORT\w*)|PORT_\d\w+))"
)


def is_size(path: str) -> bool:
    return bool(_SIZE_SETTING.search(path))


def value_in(text: str, path: str, wanted: Any) -> object:
    """Read a variable by the type of its setting; text that fits no choice is returned as it is.

    Raises:
        ValueError: It is not a number. The message says what is accepted.
    """
    word = text.strip().lower()
    # A line break may be part of a DynamoDB key's name, and so only gets a warning.
    separator = "," if path == "declare.dynamodb_tables" else "[,\n]"
    items = [part.strip() for part in re.split(separator, text) if part.strip()]
    try:
        if wanted is int:
            return size if is_size(path) and (size := size_in(word)) is not None else int(text)
        if wanted is float:
            return float(text)
        if wanted == list[int]:
            return list(map(int, items))
    except ValueError as error:
        whole = "bytes, or a size such as 1.5GiB" if is_size(path) else "whole numbers"
        raise ValueError("a number" if wanted is float else whole) from error
    if wanted == Count:
        return int(word) if re.fullmatch(r"-?\d{1,9}", word) else word
    if wanted in (bool, Switch):
        return _TRUTHS.get(word, word)
    if get_origin(wanted) is Literal:
        return next((each for each in get_args(wanted) if each.lower() == word), text)
    return items if get_origin(wanted) is list else text


def unknown_variables(variables: Mapping[str, str], known: Collection[str]) -> Iterator[str]:
    for name, text in sorted(variables.items()):
        is_of_others = _OF_OTHERS.fullmatch(name) or (
            name.endswith("_PORT") and text.startswith("tcp://")
        )
        if name.upper().startswith("ANEL_") and text and name not in known and not is_of_others:
            ending = name.upper().removeprefix("ANEL")
            longer = [each for each in known if each.endswith(ending)]
            hint = did_you_mean(name.upper(), longer or list(known), 0 if longer else 0.8)
            yield f"{name} is ignored, since it matches no setting{hint}"
