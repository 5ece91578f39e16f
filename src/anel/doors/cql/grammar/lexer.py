"""The lexer: one regular expression that splits a whole statement into words (tokens).

    SELECT * FROM k.t WHERE "Id" = 'it''s'; -- why
    'SELECT' '*' 'FROM' 'k' '.' 't' 'WHERE' '"Id"' '=' "'it''s'" ';' ''

A word is a plain substring whose first character shows its kind. White space and comments are
skipped, and the empty word marks the end. A word's position is computed only when an error
points at it. Invalid text (an unclosed quote, a stray #) becomes a word that no grammar rule
accepts. Every alternative either fails at once or consumes what it has read, so lexing takes
linear time.

Source: Cassandra's CQL 3.4.7 definition, "Lexical structure".
"""

import re
from collections.abc import Generator, Iterator

from anel.errors import InvalidStatement
from anel.limits import CQL_BATCH_WORDS_MAX, CQL_WORDS_MAX, CQL_WORDS_PER_SLICE

END = ""

_HEX = "[0-9a-fA-F]"
_UUID = f"{_HEX}{{8}}-{_HEX}{{4}}-{_HEX}{{4}}-{_HEX}{{4}}-{_HEX}{{12}}"
_UNITS = "(?>[0-9]++(?i:mo|ms|us|\u00b5s|ns|[ywdhms]))++"
_ISO_ALTERNATIVE = "[pP][0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}"

_WORD = re.compile(
    rf"""
    (?>\s++|--[^\r\n]*+|//[^\r\n]*+|/\*(?s:.*?)\*/)*+
    (
        {_UUID}
      | {_ISO_ALTERNATIVE}
      | [A-Za-z][A-Za-z0-9_]*+
      | [(),?.=;](?!\.)
      | '[^']*+(?>''[^']*+)*+'
      | 0[xX]{_HEX}*+
      | {_UNITS}
      | [0-9]++(?:\.(?!\.(?!\.))[0-9]*+)?(?:[eE][+-]?[0-9]++)?  # Of 0...3 the first dot is 0's.
      | "[^"]*+(?>""[^"]*+)*+"
      | \$\$(?s:.*?)\$\$
      | <=|>=|!=|\+=|-=|\.\.
      | (?s:['"].*+|/\*.*+|\$\$.*+)  # Never closed: all that is left.
      | (?s:.)
      | \Z
    )
    """,
    re.VERBOSE | re.ASCII,
)

_FEW = 65_536  # A text this short cannot have too many words, so they are not counted.


def words_of(text: str) -> list[str]:
    """Split a text into words, ending with the empty word.

    Raises:
        InvalidStatement: It has more than CQL_WORDS_MAX words.
    """
    if len(text) <= _FEW:
        return _WORD.findall(text)
    words: list[str] = []
    for match in _WORD.finditer(text):
        words.append(match[1])
        if len(words) > CQL_WORDS_MAX:
            raise InvalidStatement(
                f"the statement has more than {CQL_WORDS_MAX} words: send several instead"
            )
    return words


def words_in_slices(text: str) -> Generator[None, None, list[str]]:
    """Split a long text into words, yielding wherever a slice may end.

    Raises:
        InvalidStatement: It has more than CQL_BATCH_WORDS_MAX words.
    """
    words: list[str] = []
    for match in _WORD.finditer(text):
        words.append(match[1])
        if not len(words) % CQL_WORDS_PER_SLICE:
            if len(words) >= CQL_BATCH_WORDS_MAX:
                raise InvalidStatement(
                    f"the text has more than {CQL_BATCH_WORDS_MAX} words: send several instead"
                )
            yield
    return words


def statements_of(script: str) -> Iterator[str]:
    """Split a script at its semicolons; it must hold no batch."""
    start = None
    for match in _WORD.finditer(script):
        if match[1] not in (";", END):
            start = match.start(1) if start is None else start
        elif start is not None:
            yield script[start : match.start(1)]
            start = None


def place_of(text: str, index: int) -> int:
    """Return the character offset of the word at an index."""
    for at, match in enumerate(_WORD.finditer(text)):
        if at == index:
            return match.start(1)
    return len(text)
