"""The `#names` and `:values` that the expressions of one request share."""

import re

from anel.doors.aws.dynamodb.values import Value, parse_value, value_size
from anel.doors.aws.errors import ValidationError, shown
from anel.doors.aws.shapes import Json
from anel.limits import DYNAMODB_PLACEHOLDER_BYTES_MAX, DYNAMODB_SUBSTITUTION_BYTES_MAX

NAMES, VALUES = "ExpressionAttributeNames", "ExpressionAttributeValues"
_KEY_PATTERNS = {NAMES: re.compile(r"#\w++", re.ASCII), VALUES: re.compile(r":\w++", re.ASCII)}


class Placeholders:
    """Resolves placeholders, and remembers which were used: DynamoDB refuses unused ones."""

    def __init__(self, request: Json) -> None:
        self._names: dict[str, str] = _definitions(request, NAMES)
        for key, name in self._names.items():
            if not name:
                raise _invalid_value(NAMES, key, "Empty attribute name")
        self._values = {
            key: _parse(key, value) for key, value in _definitions(request, VALUES).items()
        }
        self._sizes = {key: len(name.encode()) for key, name in self._names.items()}
        self._sizes |= {key: value_size(value) for key, value in self._values.items()}
        self._used: dict[str, None] = {}
        self._substituted_bytes = 0

    def name(self, key: str) -> str | None:
        self._use(key)
        return self._names.get(key)

    def value(self, key: str) -> Value | None:
        self._use(key)
        return self._values.get(key)

    def check_all_used(self) -> None:
        for parameter, defined in ((NAMES, self._names), (VALUES, self._values)):
            if unused := [key for key in defined if key not in self._used]:
                raise ValidationError(
                    f"Value provided in {parameter} unused in expressions: "
                    f"keys: {{{shown(', '.join(unused))}}}"
                )

    def _use(self, key: str) -> None:
        self._used[key] = None
        # Every use counts, because the tree holds a copy for each when it is sent.
        self._substituted_bytes += self._sizes.get(key, 0)
        if self._substituted_bytes > DYNAMODB_SUBSTITUTION_BYTES_MAX:
            raise ValidationError(
                f"The combined size of {NAMES} and {VALUES} in the expressions has exceeded "
                "the maximum allowed size"
            )


def _definitions(request: Json, parameter: str) -> Json:
    definitions: Json = request.get(parameter, {})
    if parameter in request and not definitions:
        raise ValidationError(f"{parameter} must not be empty")
    for key in definitions:
        if not _KEY_PATTERNS[parameter].fullmatch(key):
            raise ValidationError(
                f'{parameter} contains invalid key: Syntax error; key: "{shown(key)}"'
            )
        if len(key) > DYNAMODB_PLACEHOLDER_BYTES_MAX:
            raise ValidationError(
                f"{parameter} contains invalid key: The expression attribute map contains a "
                f"key that is too long; size of key: {len(key)}"
            )
    return definitions


def _parse(key: str, document: Json) -> Value:
    try:
        return parse_value(document)
    except ValidationError as error:
        raise _invalid_value(VALUES, key, error.message) from None


def _invalid_value(parameter: str, key: str, problem: str) -> ValidationError:
    return ValidationError(f"{parameter} contains invalid value: {problem} for key {key}")
