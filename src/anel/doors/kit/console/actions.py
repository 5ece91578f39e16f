"""What a person can change from the console, in one shape for all doors.

A page offers `Action`s, which the browser draws as buttons and dialogs. A view's registration names
a table with a flow for each of them. The flow takes the door's shared state and a `Submission`, runs
the protocol's own operation as the caller, and returns `Done`. So it checks no permission itself.

Source: docs/design/console.md#acting-as-a-client.
"""

from collections.abc import Mapping, Sequence
from typing import Literal, NamedTuple

import msgspec

from anel.errors import InvalidRequest
from anel.security.permissions import Kind, Permission
from anel.security.roles import Principal

_PAIRS_MAX = 1_000  # Far more than anyone types.


class Field(msgspec.Struct, omit_defaults=True):
    r"""One input of an action's dialog.

    Attributes:
        kind: "text" has several lines. So has "bytes", whose value travels with `\xNN` for each
            backslash and unusual byte. A "check" is submitted as "yes" or "".
        when: Another field's name, followed by its values for which this field is shown.
    """

    name: str
    label: str
    kind: Literal["line", "number", "time", "check", "text", "bytes"] = "line"
    value: str = ""
    hint: str = ""
    is_optional: bool = False
    choices: Sequence[str] = ()
    when: Sequence[str] = ()


class Action(msgspec.Struct):
    """A button of a page.

    Attributes:
        target: Names exactly what the page shows, and is submitted with the fields.
        warning: What a destructive action will delete or overwrite.
        obstacle: Why the action is not possible now.
        is_for_rows: It is submitted once for each selected row, with that row's target too.
        leaves_page: Afterwards the page's path names something else, so the page above is shown.
        needs: A permission and its resource, or a `Kind` if the dialog asks for the name. A role
            without it is not offered the action.
    """

    name: str
    label: str
    target: Mapping[str, str] = {}
    fields: Sequence[Field] = ()
    warning: str = ""
    obstacle: str = ""
    is_for_rows: bool = False
    leaves_page: bool = False
    needs: tuple[Permission, str] | None = None

    def is_offered_to(self, who: Principal) -> bool:
        if self.needs is None:
            return True
        permission, resource = self.needs
        if isinstance(resource, Kind):
            return who.may_on_some(permission, resource)
        return who.may(permission, resource)


class Done(msgspec.Struct):
    """The outcome of an action.

    Attributes:
        path: The page to show next, relative to the view, if it is another one.
        cursor: A part of the work remains: submit the action again, with this as "cursor".
    """

    message: str
    path: list[str] | None = None
    cursor: str = ""


class Submission(NamedTuple):
    """Asks for an action; `values` has its target and its fields, and is not to be trusted.

    Attributes:
        address, scheme: The browser's HOST:PORT, and whether it has used http or https.
    """

    principal: Principal
    values: Mapping[str, str]
    address: str = ""
    scheme: str = "http"

    def text(self, name: str) -> str:
        if name not in self.values:
            raise InvalidRequest(f"the value {name!r} is missing; nothing was done")
        return self.values[name]

    def optional(self, name: str) -> str:
        return self.values.get(name, "")

    def choice(self, name: str, choices: Sequence[str]) -> str:
        if (text := self.text(name)) not in choices:
            raise InvalidRequest(f"invalid {name} {text[:40]!r}; use {', '.join(choices)}")
        return text

    def number(self, name: str, least: int = 0, most: int = 2**31 - 1) -> int:
        text = self.text(name)
        if not (text.isdecimal() and len(text) < 20 and least <= int(text) <= most):
            raise InvalidRequest(f"invalid {name} {text[:40]!r}; use {least:,} to {most:,}")
        return int(text)

    def pairs(self, name: str) -> list[tuple[str, str]]:
        """Read a field that `pairs_field` has declared."""
        lines = [
            each.partition("=") for each in self.optional(name).split("\n", _PAIRS_MAX) if each
        ]
        if not all(sign and "\n" not in key + value for key, sign, value in lines):
            raise InvalidRequest(
                f"invalid {name}; write up to {_PAIRS_MAX:,} lines of NAME=VALUE"
            )
        return [(key, value) for key, _, value in lines]


def pairs_field(name: str, label: str, *, is_optional: bool = True) -> Field:
    return Field(
        name, label, "text", hint="One NAME=VALUE on each line.", is_optional=is_optional
    )


def changed(what: str) -> InvalidRequest:
    return InvalidRequest(
        f"{what} has changed since it was shown, so nothing was done; refresh the page"
    )
