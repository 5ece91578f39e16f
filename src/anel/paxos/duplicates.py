"""Which forwarded programs came already: a message may come twice, and INCR must count once.

A program that is sent to its proposer has an id that its sender uses once, over all its lives.
Ids are remembered for as long as the second copy of a message may be late. When too many came
of late, further programs are left without an answer: who asked learns that the outcome is
unknown, and no id is forgotten early.
"""

from anel.env import Env, NodeId
from anel.limits import PAXOS_REPEAT_MS, PAXOS_REPEATS_MAX

_NS = 1_000_000


class Repeats:
    """The ids of what came of late.

    Args:
        env: Tells the time.
    """

    def __init__(self, env: Env) -> None:
        self._env = env
        self._came: dict[tuple[NodeId, int], int] = {}

    def is_first(self, peer: NodeId, request: int) -> bool:
        """Return whether a request comes for the first time, and remember it."""
        came, now_ns = self._came, self._env.now_ns()
        self._forget(now_ns - PAXOS_REPEAT_MS * _NS)
        if (peer, request) in came or len(came) >= PAXOS_REPEATS_MAX:
            return False
        came[peer, request] = now_ns
        return True

    def _forget(self, before_ns: int) -> None:
        came = self._came
        while came:
            first = next(iter(came))
            if came[first] >= before_ns:
                return
            del came[first]
