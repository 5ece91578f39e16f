"""Tracks the keys that a script has read without being passed them, for its client's cache.

Only the leader learns of such keys, so it puts their names before the script's reply. The client's
node begins to track them when that arrives. It may have heard of a change by then, so it invalidates
those that have changed since the script was sent.

Source: docs/design/redis-scripts.md#client-side-caches.
"""

from functools import partial

from anel.doors.resp.client import Client
from anel.doors.resp.programs.payload import READ_KEYS
from anel.doors.resp.programs.script_runs import split_read_keys
from anel.doors.resp.server.tracking_commands import watch_expiries


class CachedReads:
    """One command of a tracking client, from the moment at which its scripts are sent."""

    def __init__(self, client: Client) -> None:
        assert client.tracking is not None
        self._client = client
        self._is_caching = client.tracking.is_caching  # The next command may choose otherwise.
        self._changes = client.door.tracking.change_count
        self._began = client.backend.now_ms(), client.backend.now_ns()

    def track(self, result: bytes) -> bytes:
        """Track the keys that a script's result names, and return its reply."""
        if not result.startswith(READ_KEYS):
            return result
        keys, reply = split_read_keys(result)
        client, tracking = self._client, self._client.door.tracking
        if client.tracking is None or not self._is_caching:
            return reply
        if keys is None:
            client.backend.post(partial(tracking.forget, client))  # After the reply.
        else:
            unchanged = tracking.has_read(client, keys, self._changes)
            watch_expiries(client, unchanged, *self._began)
        return reply
