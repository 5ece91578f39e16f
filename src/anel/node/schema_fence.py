"""Makes sure that no leader of a table writes by an older schema than this node's.

The node asks all others which leaves of the table they lead in a group that shares its version of
the schema (`anel.raft.leading.schema_check`). The answers stay true whoever leads later and
wherever the leaves move, so those of several rounds add up.

Source: CORRECTNESS 36; docs/design/aws.md#streams.
"""

from collections.abc import Callable
from functools import partial

import msgspec

from anel.data.consistency import ConsistencyLevel
from anel.data.schema.keyspace import Table
from anel.data.token import prefix_of
from anel.env import Env, NodeId
from anel.errors import AnelError, Overloaded
from anel.limits import LEAVES
from anel.metadata.schema import SchemaBook
from anel.node.door_calls import DoorCalls
from anel.raft.engine import RaftEngine
from anel.raft.ranges.ownership import Span, without

_CALLS = "schema fence"  # Sent between nodes: never change.
_PAUSE_MS = 30  # Followers report with the next heartbeat. Each further pause is twice as long.
_TIMEOUT_NS = 2_000_000_000  # It outlasts an election, and no client gives up so soon.

_decode_question = msgspec.msgpack.Decoder(tuple[bytes, int]).decode
_decode_leaves = msgspec.msgpack.Decoder(list[Span]).decode


class SchemaFence:
    """One node's end of these calls."""

    def __init__(
        self, env: Env, schema: SchemaBook, engine: RaftEngine, calls: DoorCalls
    ) -> None:
        self._env, self._schema, self._engine, self._calls = env, schema, engine, calls
        calls.answerers[_CALLS] = self._answer

    def fence(self, table: Table, done: Callable[[AnelError | None], None]) -> None:
        """Call `done` with None once every later write to a table meets its present options."""
        version = self._schema.altered_at
        deadline_ns = self._env.now_ns() + _TIMEOUT_NS

        def ask(left: tuple[Span, ...], pause_ms: int) -> None:
            # The drop of another table can lower the version, but not below this table's options.
            question = msgspec.msgpack.encode((table.id, min(version, self._schema.altered_at)))
            self._calls.ask(_CALLS, question, partial(on_replies, question, left, pause_ms))

        def on_replies(
            question: bytes, left: tuple[Span, ...], pause_ms: int, replies: dict[NodeId, bytes]
        ) -> None:
            for reply in filter(None, (self._answer(None, question), *replies.values())):
                left = without(left, _decode_leaves(reply))
            if not left:
                done(None)
            elif self._env.now_ns() < deadline_ns:
                self._env.set_timer(pause_ms, partial(ask, left, 2 * pause_ms))
            else:
                done(
                    Overloaded("some keys of the table have no leader that this node can reach")
                )

        # A keyspace gets its groups with its first program. The replies show whether it has them.
        prefix = prefix_of(table.id, 0, b"")
        self._engine.finish_pending(table, prefix, ConsistencyLevel.SERIAL, lambda _: None)
        ask(((0, LEAVES - 1),), _PAUSE_MS)

    def _answer(self, _: NodeId | None, question: bytes) -> bytes:
        return msgspec.msgpack.encode(self._engine.leaves_sharing(*_decode_question(question)))
