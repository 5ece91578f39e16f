"""Starts the doors' jobs that one live node does for the whole ring, or after a restart."""

from collections.abc import Callable
from functools import partial

from anel.data.schema.schema import S3
from anel.doors.http.files.store import FileStore
from anel.doors.kit.backend import Backend
from anel.doors.kit.changes.dropped import DroppedStreams
from anel.doors.kit.changes.enabling import StreamEnabler
from anel.doors.kit.objects.rows import versions_in_use
from anel.doors.kit.parts.store import PartStore
from anel.doors.kit.parts.sweeper import Sweeper
from anel.doors.kit.peer_calls import tell_own_door
from anel.limits import CLOCK_DRIFT_MS_MAX
from anel.node.node import Node


def start_chores(
    node: Node, backend: Backend, is_clock_in_doubt: Callable[[], bool] = bool
) -> None:
    """Start them once the node is ready, since a newcomer has the schema before it has a ring."""
    draw, disk_space = node.env.random.randbytes, node.disk_space
    files, objects = FileStore(backend, draw), PartStore(backend, draw, S3)
    sweeper = partial(
        Sweeper,
        is_space_needed=lambda: disk_space.is_pressing,
        is_clock_in_doubt=is_clock_in_doubt,
    )
    sweepers = (
        sweeper(files, files.versions_in_use),
        sweeper(objects, partial(versions_in_use, objects)),
    )
    disk_space.when_urgent.extend(each.request_sweep for each in sweepers)
    node.when_ready(
        lambda: node.jobs.start(*sweepers, DroppedStreams(backend), StreamEnabler(backend))
    )
    if node.settings.generation > 1:
        node.when_ready(partial(_announce_late_writes, node))


def _announce_late_writes(node: Node) -> None:
    """Empty the caches of Redis's clients once the last process's writes can no longer commit.

    Such a write may still be on its way to a leader, and nobody knows its keys
    (docs/design/redis-scripts.md#client-side-caches).
    """
    if node.door_calls.count_peers():
        # One timeout until its deadline, and another for its commit.
        delay_ms = 2 * node.settings.write_timeout_ms + CLOCK_DRIFT_MS_MAX
        node.env.set_timer(
            delay_ms, partial(tell_own_door, "resp", node.door_calls, "any_written")
        )
