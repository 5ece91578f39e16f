"""A node as its buckets see it (`anel.doors.http.buckets.buckets.BucketBackend`)."""

from collections.abc import Callable

from anel.data.schema.schema import Table
from anel.node.node import Node


class BucketNode:
    """Hands buckets the parts of their node."""

    def __init__(self, node: Node) -> None:
        coordinator = node.coordinator
        self.node: bytes = node.settings.node
        self.write: Callable[..., None] = coordinator.write
        self.read_page: Callable[..., None] = coordinator.read_page
        self.now = coordinator.now
        self.now_ms = coordinator.now_ms
        self.table: Callable[[str, str], Table | None] = node.schema.table
        self.found_tables = node.schema.found_tables
        self.draw = node.env.random.randbytes
        self.post = node.env.post
        self._ring = node.ring

    @property
    def ring_id(self) -> bytes:
        """The ring's id."""
        return self._ring.view.ring_id
