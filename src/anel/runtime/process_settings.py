"""Derives the settings and the folder of one process from those of its machine.

Process 0 has the machine's folder, ports and identity, so processes can be added to a single
node.

Source: docs/design/processes.md#several-processes-on-a-machine.
"""

from collections.abc import Mapping
from pathlib import Path

import msgspec

from anel.config import OFF, NodeConfig, parse_address
from anel.env import address_text
from anel.limits import PROCESSES_MAX
from anel.registry import DOORS
from anel.system.paths import exists


def settings_of_process(machine: NodeConfig, process: int) -> NodeConfig:
    """Return the settings of a machine's process; `machine.processes` must be a number."""
    if process == 0:
        return machine
    return msgspec.structs.replace(
        machine,
        data=str(process_folder(Path(machine.data), process)),
        listen=_shifted(machine.listen, process),
        advertise=_shifted(machine.advertise, process),
        # Only process 0 may found a ring; the others use it as a seed.
        seeds=list(dict.fromkeys([*machine.seeds, address_text(machine.advertised)])),
        replaces=machine.replaced_machine,  # A single node is replaced by process 0.
        # The setting cannot contain a slash, so no other machine has this place.
        place=machine.place and f"{machine.place}/{process}",
        node_id="",
        number=-1,
        has_served=False,
        tokens=[],
        initial_ring=[],
    )


def process_folder(data: Path, process: int) -> Path:
    """Return the folder of one of a machine's processes; process 0 has the machine's own."""
    return data / f"process-{process}" if process else data


def process_folders(data: Path) -> list[Path]:
    """Return those of a machine's process folders in which a node has run, in order."""
    folders = (process_folder(data, process) for process in range(PROCESSES_MAX))
    return [folder for folder in folders if exists(folder / "node.json")]


def is_shared(door: str) -> bool:
    """Return whether all processes of a machine listen on the same port of a door."""
    return door in DOORS and DOORS[door].is_shared


def shared_settings() -> list[str]:
    """Return the names of the `listen` settings whose ports a machine's processes share."""
    return [f"listen.{door}" for door in DOORS if is_shared(door)]


def _shifted(addresses: Mapping[str, str], process: int) -> dict[str, str]:
    shifted = dict(addresses)
    for door, text in addresses.items():
        if text != OFF and not is_shared(door):
            host, port = parse_address(text)
            # In `advertise`, port 0 stands for the listening port.
            shifted[door] = address_text((host, port and port + process))
    return shifted
