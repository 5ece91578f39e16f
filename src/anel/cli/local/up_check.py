"""`anel up --check`: derives each node's settings as a start would, and starts nothing."""

import os
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from anel import __version__
from anel.cli.failures import EXIT_WELL
from anel.cli.local.telling import Say, teller, write
from anel.cli.machine.check import check_named_files
from anel.cli.machine.doubts import declaration_doubts
from anel.config import NodeConfig, from_settings
from anel.errors import ConfigurationError
from anel.registry import required_ports
from anel.runtime.encryption_file import read_encryption_keys
from anel.supervisors.data_folder import DataFolder, apply_options, make_ring, settings_text
from anel.supervisors.node_process import variables_for_nodes
from anel.supervisors.ports import chosen_doors
from anel.supervisors.up_options import UpOptions


def check_ring(options: UpOptions) -> int:
    """Check the settings without the folder's lock, and write nothing; return the exit code.

    Raises:
        AnelError: The ring would not start; the message says why and what to do.
    """
    folder = DataFolder(options.data, options.settings)
    ring = make_ring(folder, options)
    doors = chosen_doors(options.protocols)
    offset = ring.get("port_offset", 0) if options.port_offset is None else options.port_offset
    ring["door_offsets"] = dict.fromkeys([*required_ports(), *doors], offset)
    apply_options(ring, offset, options)
    for config in _configs(folder, ring):
        read_encryption_keys(config.encryption_keys)
        check_named_files(config)
    warn_of_declarations(folder, ring, teller(options))
    write(f"Anel {__version__} accepts the settings of {folder.path}; nothing was started")
    return EXIT_WELL


def warn_of_declarations(folder: DataFolder, ring: dict[str, Any], say: Say) -> None:
    """Print the warnings that `anel node` would log, each once. Errors are left to the nodes."""
    doubts: dict[str, None] = {}
    with suppress(ConfigurationError):
        for config in _configs(folder, ring):
            doubts |= dict.fromkeys(declaration_doubts(config.declare, os.environ))
    for text in doubts:
        say(f"warning: {text}")


def _configs(folder: DataFolder, ring: dict[str, Any]) -> Iterator[NodeConfig]:
    for node in ring["nodes"]:
        settings = tomllib.loads(settings_text(folder, ring, node))
        path = folder.node_settings(node["node"])
        yield from_settings(settings, path, variables_for_nodes(os.environ))
