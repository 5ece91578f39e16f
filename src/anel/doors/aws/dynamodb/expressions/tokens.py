"""Splits an expression into tokens, and words its syntax errors as AWS does."""

import re

from anel.doors.aws.errors import ValidationError

END = "<EOF>"
_TOKEN = re.compile(r"[#:]\w++|[A-Za-z]\w*+|[0-9]++|<>|<=|>=|\S", re.ASCII)


class Tokens:
    """A cursor over the tokens of one expression.

    Args:
        parameter: The member of the request that holds it, such as `FilterExpression`.
    """

    def __init__(self, parameter: str, text: str) -> None:
        self._parameter = parameter
        self._text = text
        self._tokens: list[str] = [*_TOKEN.findall(text), END, END]
        self.position = 0

    def peek(self, ahead: int = 0) -> str:
        return self._tokens[self.position + ahead]

    def take(self) -> str:
        self.position += 1
        return self._tokens[self.position - 1]

    def accept(self, token: str) -> bool:
        """Skip the next token if it is `token`; keywords match in any case."""
        is_next = self.peek().upper() == token
        self.position += is_next
        return is_next

    def expect(self, token: str) -> None:
        if not self.accept(token):
            raise self.syntax_error()

    def error(self, message: str) -> ValidationError:
        return ValidationError(f"Invalid {self._parameter}: {message}")

    def syntax_error(self) -> ValidationError:
        """Return the error for the next token, which is quoted with its two neighbours."""
        matches = list(_TOKEN.finditer(self._text))
        around = matches[max(self.position - 1, 0) : self.position + 2]
        near = self._text[around[0].start() : around[-1].end()] if around else ""
        return self.error(f'Syntax error; token: "{self.peek()}", near: "{near}"')
