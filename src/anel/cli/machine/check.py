"""`anel node --check`: reads a node's settings as its start would, and starts nothing.

It takes no port and no lock, asks no other node, and writes nothing. So it can run while any
release serves from the same folder.
"""

from collections.abc import Mapping
from pathlib import Path

import msgspec

from anel import __version__
from anel.cli.failures import EXIT_USAGE, EXIT_WELL
from anel.cli.machine.doubts import doubts_beside_file, standalone_doubts
from anel.cli.machine.plan import count_processes
from anel.config import NodeConfig, load
from anel.errors import AnelError
from anel.runtime.encryption_file import read_encryption_keys
from anel.runtime.log_file import tell
from anel.runtime.net.certificates import read_credentials
from anel.runtime.standalone.variables import read_standalone


def check_node(path: Path | None, variables: Mapping[str, str]) -> int:
    """Say whether a node would accept its settings; return the exit code.

    Args:
        path: The settings file, or None for a standalone node.
    """
    try:
        config, doubts = read_node_settings(path, variables)
        check_named_files(config)
    except AnelError as error:
        tell(str(error))
        return EXIT_USAGE
    for text in doubts:
        tell(text)
    print(f"Anel {__version__} accepts {path or 'the variables'}; nothing was started")
    return EXIT_WELL


def read_node_settings(
    path: Path | None, variables: Mapping[str, str]
) -> tuple[NodeConfig, list[str]]:
    """Return a node's settings, with `processes` as a number, and the warnings about them.

    Raises:
        ConfigurationError: A setting is wrong, or the file of encryption keys.
        UnknownFormat: A later release wrote the node's folder.
    """
    if path is None:
        standalone = read_standalone(variables)
        config, doubts = standalone.config, standalone_doubts(standalone, variables)
        has_own_keys = standalone.has_own_keys
    else:
        config, has_own_keys = load(path, variables), False
        doubts = doubts_beside_file(config, variables, path)
    if not has_own_keys:
        read_encryption_keys(config.encryption_keys)
    return msgspec.structs.replace(config, processes=count_processes(config)), list(doubts)


def check_named_files(config: NodeConfig) -> None:
    """Raise ConfigurationError if the certificate or the declaration would stop a start."""
    if config.tls.certificate:
        read_credentials(config.tls)
    if config.declare.is_active:
        from anel.runtime.declared.creator import Creator  # It imports the doors.

        Creator(config)
