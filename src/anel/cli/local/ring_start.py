"""The second half of `anel up`: starts the ring of a data folder and reports it."""

import os
from functools import partial
from typing import TYPE_CHECKING, Any

from anel.cli.failures import EXIT_FAILED, EXIT_WELL
from anel.cli.local.ready_table import ready_json, ready_text
from anel.cli.local.telling import Say, Show
from anel.errors import ConfigurationError
from anel.supervisors import orphans, twin
from anel.supervisors.data_folder import DataFolder, make_ring, place
from anel.supervisors.failures import DataInUse
from anel.supervisors.member import SERVING, Engine, Member
from anel.supervisors.node_process import NodeProcess, is_ignored
from anel.supervisors.ports import (
    choose_offset,
    chosen_doors,
    claim_ring,
    door_offsets,
    release,
)
from anel.supervisors.supervisor import Supervisor
from anel.supervisors.up_options import UpOptions

if TYPE_CHECKING:
    from anel.supervisors.node_thread import InProcess


def start_ring(
    options: UpOptions, engines: list[NodeProcess], started_at: float, *, show: Show, say: Say
) -> int:
    """Start the ring, run it until it is stopped, and return the exit code.

    Args:
        engines: The node processes that have already been spawned, starting with node 0.
        started_at: The monotonic time in seconds at which the command began.
        show: Called with the table of nodes once the start has ended (see `Supervisor.run`).
        say: Called with each progress message.
    """
    if options.faults and options.in_process:
        raise ConfigurationError("--faults cannot be combined with --in-process")
    doors = chosen_doors(options.protocols)
    _warn_of_variables(say)
    folder = DataFolder(options.data, options.settings)
    folder.lock()
    try:
        orphans.await_deleted_ring(folder)  # First, so that `release` frees the path last.
        ring = make_ring(folder, options)
        _refuse_copy(folder, ring)
        orphans.clear(ring, folder, say)
        places = 1 + max(node["node"] for node in ring["nodes"])
        if twin.is_twin(ring):
            folder.settings = twin.own_settings(folder.settings, os.environ, say)
            offset, moved = twin.choose_offset(ring, places, options.port_offset), ""
        else:
            offset, moved = choose_offset(places, options.port_offset)
        if moved:
            say(moved)
        ring["door_offsets"] = door_offsets(doors, places, offset, say)
        place(folder, ring, offset, options)
        if _declares_anything(folder):
            from anel.cli.local.up_check import warn_of_declarations  # It is slow to import.

            warn_of_declarations(folder, ring, say)
        shared = _in_process(folder) if options.in_process else None
        hire = partial(_member, folder, engines, shared)
        members = [hire(node) for node in ring["nodes"]]
        for engine in engines[:]:
            if all(engine is not member.engine for member in members):
                engine.let_go()  # It was spawned for a node that has left.
        supervisor = Supervisor(
            folder, ring, members, hire=hire, say=say, started_at=started_at
        )
    except BaseException:
        release()
        folder.unlock()
        raise

    def started() -> None:
        text = ready_json if options.json else ready_text
        all_up = all(member.state == SERVING for member in members)
        show(text(folder, ring, supervisor), all_up)

    if shared is None:
        return EXIT_WELL if supervisor.run(started) else EXIT_FAILED
    shared.wake = supervisor.wake
    try:
        return EXIT_WELL if supervisor.run(started) else EXIT_FAILED
    finally:
        shared.close()


def _warn_of_variables(say: Say) -> None:
    if ignored := sorted(filter(is_ignored, os.environ)):
        say(f"ignoring {', '.join(ignored)}: use the options of `anel up`, or run `anel node`")
    if any(name.upper().startswith("ANEL_") for name in os.environ):
        from anel.cli.machine.doubts import misspelt_variables  # It is slow to import.

        for text in misspelt_variables(os.environ, ignored):
            say(f"warning: {text}")


def _declares_anything(folder: DataFolder) -> bool:
    in_settings = any("declare" in own for own in folder.settings.values())
    return in_settings or any(name.startswith("ANEL_DECLARE_") for name in os.environ)


def _refuse_copy(folder: DataFolder, ring: dict[str, Any]) -> None:
    if not claim_ring(ring["cluster_name"]):
        raise DataInUse(
            f"{folder.path} is a copy of the folder of a running ring: nodes with duplicate "
            "ids would mix their rows. Stop that ring first; to create a second ring with "
            "the same rows, use `anel branch`"
        )


def _in_process(folder: DataFolder) -> InProcess:
    from anel.supervisors.node_thread import InProcess

    return InProcess(folder.node_folder)


def _member(
    folder: DataFolder,
    engines: list[NodeProcess],
    shared: InProcess | None,
    facts: dict[str, Any],
) -> Member:
    """Create a member, reusing the process already spawned for it if there is one."""
    number = facts["node"]
    own = folder.node_folder(number)
    engine: Engine
    if shared is not None:
        from anel.supervisors.node_thread import NodeThread

        engine = NodeThread(number, own, shared)
    else:
        # An earlier process may have been released because `anel add` was refused.
        loading = next(
            (each for each in engines if each.folder == str(own) and each.waits), None
        )
        if loading is None:
            loading = NodeProcess(str(own))
            loading.load()
            engines.append(loading)
        engine = loading
    return Member(number, facts, engine, where=folder.option)
