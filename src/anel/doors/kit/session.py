"""The base class of sessions: backpressure, time slices and closing, for any protocol.

A subclass parses bytes in `receive` and starts requests in `_advance`. It must start none while

    _is_held     the client is not reading its replies
    _is_posted   it has used up a time slice, and called `_post` to let other connections run,
                 or `_ask` has told it to wait for its turn

`_advance` is called again when either condition ends.
"""

from collections.abc import Callable

from anel.coordinator.fault import guarded
from anel.doors.kit.admission import Admission, AdmissionDecision, Sender
from anel.env import Callback
from anel.errors import AnelError
from anel.limits import CLIENT_READ_BYTES_MAX
from anel.security.roles import Principal


class PacedSession:
    """Implements `anel.doors.kit.door.Session`, except for `receive`.

    Args:
        write: Sends bytes to the client, in order.
        close: Closes the connection once all queued bytes have been sent.
        post: `Backend.post`; only sessions that call `_post` need it.
        client: The client's address as HOST:PORT; only sessions that call `_ask` need it.
        has_client_left: `Connection.has_client_left`, for `_is_abandoned`.

    Attributes:
        is_over: The connection is closed, or about to be.
    """

    # Sessions declare all their attributes: CPython reads those of a class with slots below it
    # and a dictionary far more slowly.
    __slots__ = (
        "__weakref__",
        "_close",
        "_has_client_left",
        "_is_held",
        "_is_posted",
        "_is_running",
        "_output",
        "_post_callback",
        "_write",
        "is_over",
        "late_since_ns",
        "sender",
    )

    def __init__(
        self,
        write: Callable[[bytes], None],
        close: Callable[[], None],
        post: Callable[[Callback], None] | None = None,
        *,
        client: str = "",
        has_client_left: Callable[[], bool] = bool,
    ) -> None:
        self._has_client_left = has_client_left
        self.late_since_ns = 0
        self.sender = Sender(client)
        self._write = write
        self._close = close
        self._post_callback = post
        self._output: list[bytes] = []  # Replies of the current time slice.
        self._is_held = False
        self._is_posted = False
        self._is_running = False  # Inside `_advance`, which flushes replies when it ends.
        self.is_over = False

    @property
    def paused(self) -> bool:
        """The listener should not read from the client for now."""
        return self._is_held or self._is_posted

    @property
    def is_idle(self) -> bool:
        """No request is in flight; override it if requests complete asynchronously."""
        return not self._is_posted

    @property
    def has_requests(self) -> bool:
        """A request is in flight; override it if `is_idle` ignores some."""
        return not self.is_idle

    @property
    def logged_in_as(self) -> Principal | None:
        """Whom the connection serves; it is closed when that login is withdrawn."""
        return None

    @property
    def is_unauthenticated(self) -> bool:
        """The client must log in and has not yet; such connections are the first to be evicted."""
        return False

    @property
    def is_receiving(self) -> bool:
        """The client is in the middle of sending a streamed request body."""
        return False

    @property
    def unfinished_bytes(self) -> int:
        """Bytes buffered for incomplete requests; they count against the node's buffer limit."""
        return 0

    @property
    def wanted_bytes(self) -> int:
        """The most that the next read should bring, if the door `sizes_reads`."""
        return CLIENT_READ_BYTES_MAX

    def receive(self, data: bytes) -> None:
        """Process the next bytes from the client; they may end anywhere within a request."""
        raise NotImplementedError

    def input_ended(self) -> None:
        """Called when the client closes its sending side while requests are in flight."""

    def give_up(self, reason: AnelError) -> None:
        """Close the connection, with an error unless it could be mistaken for a pending reply."""
        self._end()

    def pause(self) -> None:
        """Stop starting requests, because the client is not reading its replies."""
        self._is_held = True

    def resume(self) -> None:
        """Start requests again after `pause`."""
        self._is_held = False
        if not self._is_running:
            self._advance()

    def closed(self) -> None:
        """Drop buffered replies, because the connection is gone."""
        self.is_over = True
        self._output.clear()

    def _advance(self) -> None:
        """Start as many buffered requests as backpressure and the time slice allow."""

    def _post(self) -> None:
        """End the time slice; `_advance` is called again after other queued work."""
        assert self._post_callback is not None
        if not self._is_posted:
            self._is_posted = True
            self._post_callback(guarded(self._next_slice, self._lost))

    def _ask(self, admission: Admission, cost: int) -> AdmissionDecision:
        """Ask to start requests; after WAIT, `_advance` is called again and must ask again."""
        if not admission.is_tight:
            self.sender.is_overdue = False
            return AdmissionDecision.START
        verdict = admission.ask(self.sender, cost, guarded(self._next_slice, self._lost))
        if verdict is AdmissionDecision.WAIT:
            self._is_posted = True
        return verdict

    def _is_abandoned(self) -> bool:
        """Return whether the next request is late or overdue, and its client has left.

        Such a request must be dropped with all behind it, or it could undo its client's later ones.
        """
        return bool(self.late_since_ns or self.sender.is_overdue) and self._has_client_left()

    def _next_slice(self) -> None:
        self._is_posted = False
        if not self.is_over and not self._is_running:
            self._advance()
            if not self.paused:
                self._write(b"")  # Makes the listener check `paused` again.

    def _lost(self, reason: AnelError) -> None:
        """End the connection after an exception that belongs to no single request."""
        self.give_up(reason)

    def _flush(self) -> None:
        """Send the replies in `_output` as one write."""
        output = self._output
        data = output[0] if len(output) == 1 else b"".join(output)
        output.clear()
        self._write(data)

    def _end(self, last: bytes = b"") -> None:
        """Send `last`, if given, and close the connection."""
        if self.is_over:
            return
        if last:
            self._write(last)
        self.is_over = True
        self._close()
