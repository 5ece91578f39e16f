"""The user's settings for the nodes of `anel up`: a file that is read at each start, never written.

It has the form of a node's anel.toml. A table `[node.K]` holds settings for node K alone.
"""

import tomllib
from pathlib import Path
from typing import Any

import msgspec

from anel.cli.local.telling import Say
from anel.config import FunctionConfig, default_text, from_settings, read_settings
from anel.errors import ConfigurationError
from anel.registry import base_ports
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.ports import HOST
from anel.supervisors.toml_text import merged
from anel.supervisors.twin import is_twin
from anel.supervisors.up_options import UpOptions

# Settings of the whole ring that are also options of the command.
_OPTIONS = (
    "durability",
    "faults",
    "group_layout",
    "redis_database_0",
    "redis_groups",
    "replication",
    "routing",
)
# Settings that `anel up` chooses itself, each with advice for a user who sets it.
_CHOSEN = {
    "capacity": "use --capacity",
    "data": "use --data",
    "datacenter": "use --datacenters",
    "listen": "use --port-offset and --protocols, or run `anel node`",
    "place": "use `anel replace`",
    "processes": "use --nodes",
    "rack": "use --racks",
    "replaces": "use `anel replace`",
    "tokens": "use --bits and --node-ids",
    **dict.fromkeys(
        (
            "agreement",
            "cluster_name",
            "has_served",
            "initial_ring",
            "node_id",
            "number",
            "seeds",
        ),
        "remove it, or run `anel node`",
    ),
}


def fill_in(options: UpOptions, path: Path, say: Say) -> None:
    """Validate the settings file, and add its settings to the command line's options.

    Raises:
        ConfigurationError: A setting is wrong, or is one that `anel up` chooses itself.
    """
    given = read_settings(path)
    tables = given.pop("node", {})
    if not isinstance(tables, dict) or not all(
        key.isascii() and key.isdecimal() and isinstance(table, dict)
        for key, table in tables.items()
    ):
        raise ConfigurationError(f"{path}: node: expected tables such as [node.0]")
    # Only a new ring refuses a removed setting.
    if DataFolder(options.data).read() is not None:
        dropped = [_drop_atomic_pipelines(table) for table in (given, *tables.values())]
        if any(dropped):
            say(
                f"warning: {path}: resp.atomic_pipelines was removed and is ignored, since every "
                "MULTI is atomic: delete that line"
            )
    given.pop("agreement", None)  # It is part of the ring's id, so ring.json decides it.
    # Ignore default values, so that the file can start from the output of `anel config`.
    defaults = tomllib.loads(default_text())
    for name in (*_OPTIONS, *_CHOSEN, "advertise"):
        if name in given and given[name] == defaults.get(name):
            del given[name]
    _refuse(path, given, "", _CHOSEN | {"advertise": "set it for each node, in [node.K]"})
    for key, table in tables.items():
        for_all = dict.fromkeys(_OPTIONS, "set it for all nodes, above the first [table]")
        _refuse(path, table, f"node.{key}.", _CHOSEN | for_all)
    shared = _checked(path, given)
    for name in _OPTIONS:
        if name in given:
            del given[name]
            value = shared.pop(name)
            setattr(options, name, getattr(options, name) or value)
    options.settings = {None: shared}
    for key, table in tables.items():
        options.settings[int(key)] = _checked(path, merged(given, table))
    if options.functions and functions_of(options):
        raise ConfigurationError(f"{path} has functions too: remove them, or omit --functions")


def functions_of(options: UpOptions) -> dict[str, FunctionConfig]:
    """Return all functions that the settings file configures, for whichever node."""
    functions: dict[str, FunctionConfig] = {}
    if is_twin(DataFolder(options.data).read() or {}):
        return functions  # It ignores them, and even their import could reach its parent.
    for settings in options.settings.values():
        functions |= msgspec.convert(settings.get("functions", {}), dict[str, FunctionConfig])
    return functions


def _drop_atomic_pipelines(table: dict[str, Any]) -> bool:
    """Delete that setting from a table; return whether it was there."""
    resp = table.get("resp")
    return isinstance(resp, dict) and resp.pop("atomic_pipelines", None) is not None


def _refuse(path: Path, table: dict[str, Any], prefix: str, advice: dict[str, str]) -> None:
    for name in table:
        if name in advice:
            raise ConfigurationError(
                f"{path}: `anel up` does not take {prefix}{name} here: {advice[name]}"
            )


def _checked(path: Path, given: dict[str, Any]) -> dict[str, Any]:
    """Return the given settings as a node would load them from `path`."""
    listen = dict.fromkeys(base_ports(), f"{HOST}:0")  # Some settings need an open port.
    loaded = msgspec.to_builtins(from_settings({**given, "listen": listen}, path, {}))
    return _only(loaded, given)


def _only(loaded: dict[str, Any], given: Any) -> dict[str, Any]:
    """Return the loaded values of the given settings; functions keep all their values."""
    kept = {}
    for name, value in loaded.items():
        if name not in given:
            continue
        if name == "functions":  # Their folder is relative to the file even if it is not given.
            kept[name] = {
                function: {key: each for key, each in table.items() if each is not None}
                for function, table in value.items()
            }
        elif isinstance(value, dict) and isinstance(given[name], dict):
            kept[name] = _only(value, given[name])
        else:
            kept[name] = value
    return kept
