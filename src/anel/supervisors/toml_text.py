"""Merges tables of settings and writes them as TOML, which the standard library only reads.

The library tomli-w would write each element of an array, and so each token, on a line of its own.
"""

import json
import re
import tomllib
from collections.abc import Mapping
from typing import Any


def merged(base: Mapping[str, Any], overrides: Mapping[str, Any]) -> dict[str, Any]:
    """Return `base` with `overrides` applied; tables are merged, other values replaced."""
    result = dict(base)
    for name, value in overrides.items():
        are_tables = isinstance(value, dict) and isinstance(base.get(name), dict)
        result[name] = merged(base[name], value) if are_tables else value
    return result


def with_settings(text: str, overrides: Mapping[str, Any]) -> str:
    """Return a document with `overrides` applied. Its comments move to the top."""
    comments = "".join(line for line in text.splitlines(keepends=True) if line.startswith("#"))
    return comments + toml_text(merged(tomllib.loads(text), overrides))


def toml_text(settings: Mapping[str, Any]) -> str:
    """Return a document with one section for each table at the top level."""
    tables = {name: value for name, value in settings.items() if isinstance(value, dict)}
    plain = {name: value for name, value in settings.items() if name not in tables}
    sections = (f"\n[{_key(name)}]\n{_lines(table)}" for name, table in tables.items())
    return _lines(plain) + "".join(sections)


def _lines(table: Mapping[str, Any]) -> str:
    return "".join(f"{_key(name)} = {_value(value)}\n" for name, value in table.items())


def _key(name: str) -> str:
    return name if re.fullmatch(r"[A-Za-z0-9_-]+", name) else _value(name)


def _value(value: Any) -> str:
    match value:
        case dict():
            return "{" + ", ".join(f"{_key(k)} = {_value(v)}" for k, v in value.items()) + "}"
        case list():
            return "[" + ", ".join(map(_value, value)) + "]"
        case str() | bool():
            # TOML's strings are JSON's, except that DEL must be escaped.
            return json.dumps(value, ensure_ascii=False).replace("\x7f", r"\u007f")
        case _:
            return str(value)  # Numbers, dates and times.
