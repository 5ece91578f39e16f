"""The warnings of `anel node`, `up` and `doctor` about variables that are probably not as meant."""

from collections.abc import Collection, Iterator, Mapping
from typing import TYPE_CHECKING

from anel.config import NodeConfig, variable_of
from anel.config.loading import setting_paths
from anel.config.variables import doubts_about, unknown_variables
from anel.runtime.standalone import KEY_ID, NO_LOGIN, PASSWORD, SECRET

if TYPE_CHECKING:
    from anel.runtime.standalone.variables import Standalone

_FREE_TEXTS = ("declare.cql", "advice_when_down")
# ANEL_PASSWORD_FILE is missing, since commands log in with it.
_OF_STANDALONE = (PASSWORD, KEY_ID, f"{KEY_ID}_FILE", SECRET, f"{SECRET}_FILE", NO_LOGIN)


def doubts_beside_file(
    config: NodeConfig, variables: Mapping[str, str], path: object
) -> Iterator[str]:
    for name in filter(variables.get, _OF_STANDALONE):
        yield f"{name} is ignored, since there is a settings file: {path}"
    yield from _doubts(config, variables, ())


def standalone_doubts(standalone: "Standalone", variables: Mapping[str, str]) -> Iterator[str]:
    secret = standalone.key.secret if standalone.key else ""
    for name, text in ((PASSWORD, standalone.password), (SECRET, secret)):
        yield from doubts_about(
            name if variables.get(name) else f"the line in {name}_FILE", text
        )
    second_ports = [
        name for name in variables if name.startswith(("ANEL_LISTEN_", "ANEL_ADVERTISE_"))
    ]
    yield from _doubts(standalone.config, variables, second_ports)


def misspelt_variables(variables: Mapping[str, str], checked: Collection[str]) -> Iterator[str]:
    """Warn of variables that match no setting, apart from those that the caller has `checked`."""
    known = [*map(variable_of, setting_paths()), *_OF_STANDALONE, *checked]
    return unknown_variables(variables, known)


def _doubts(
    config: NodeConfig, variables: Mapping[str, str], checked: Collection[str]
) -> Iterator[str]:
    yield from misspelt_variables(variables, checked)
    for path, kind in setting_paths().items():
        if kind is str and path not in _FREE_TEXTS:
            yield from doubts_about(variable_of(path), variables.get(variable_of(path), ""))
    needs_login = config.passwords == "required" and "aws" not in config.insecure_open_ports
    if not needs_login and any(
        it == "*" or it.endswith("//*") for it in config.aws.cors_origins
    ):
        yield (
            "aws.cors_origins allows every origin, and the AWS port needs no login: any web site "
            "can read and delete all objects through its visitors' browsers"
        )
    for table, *keys in (text.split(":") for text in config.declare.dynamodb_tables):
        for key in keys:
            if key in ("S", "N", "B", "HASH", "RANGE") or key.split() != [key] or ";" in key:
                yield (
                    f"{variable_of('declare.dynamodb_tables')} gives the table {table} a key named "
                    f"{key!r}. The form is NAME:PARTITION_KEY:SORT_KEY, without types or spaces, and commas "
                    "separate tables"
                )
