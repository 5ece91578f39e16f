"""Starts the search for stored denials, without waiting for a client to open the AWS door."""

from functools import partial

from anel.data.schema.schema import AWS
from anel.doors.kit.backend import Backend
from anel.doors.kit.objects.store import ObjectStore
from anel.node.node import Node
from anel.registry import load

# A node whose ring has no bucket, queue or topic never imports it.
_STORED_DENIALS = "anel.doors.aws.stored_denials:StoredDenials"
_TABLES = "queue_names", "topics"
_PAUSE_MS = 30_000  # Only a restore or a more lenient node brings denials later.


def search_for_denials(node: Node, backend: Backend) -> None:
    """Start the job as soon as the ring has anything that can have a policy."""
    objects = ObjectStore(backend, node.env.random.randbytes)
    if objects.is_in_use or any(backend.table(AWS, name) for name in _TABLES):
        node.jobs.start(load(_STORED_DENIALS)(objects))
    else:
        node.env.set_timer(_PAUSE_MS, partial(search_for_denials, node, backend))
