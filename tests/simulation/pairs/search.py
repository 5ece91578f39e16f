"""Runs a pair in every serial order and in many overlaps, each in a forked copy of the ring."""

import gc
import os
import pickle
import re
import resource
import traceback
from itertools import combinations, product

from tests.simulation.pairs.gate import ANSWER
from tests.simulation.pairs.scene import Outcome

QUIET_MS = 5  # What is not held has happened by then.
BLOCKED_MS = 150  # A client that has no answer by then waits for the other.
OFFSET_MS_MAX = 200
BEFORE_EXPIRY_MS, AFTER_EXPIRY_MS = -4, 600  # After the latter, all clocks agree.
RUN_CPU_S_MAX = 60


def forked(work, *arguments):
    """Return the result of a call in a copy of this process."""
    source, sink = os.pipe()
    if not (child := os.fork()):
        try:
            gc.disable()
            resource.setrlimit(resource.RLIMIT_CPU, (RUN_CPU_S_MAX, RUN_CPU_S_MAX))
            with open(sink, "wb") as out:
                pickle.dump(work(*arguments), out)
        except Exception:  # noqa: BLE001 - The parent fails for lack of a result.
            traceback.print_exc()
        finally:
            os._exit(0)
    os.close(sink)
    with open(source, "rb") as answer:
        data = answer.read()
    os.waitpid(child, 0)
    assert data, f"the run {work.__name__}{arguments} has crashed"
    return pickle.loads(data)


def spread(items, count):
    """Return at most `count` of the items, evenly, with the first and the last."""
    if count is None or len(items) <= count:
        return items
    return [items[round(n * (len(items) - 1) / max(count - 1, 1))] for n in range(count)]


class Search:
    """The runs of one scene; `options` are those of the command line."""

    def __init__(self, stage, scene, options):
        self._stage, self._scene, self._options = stage, scene, options
        self._clients = [stage.connect(node % options.nodes) for node in options.through]
        self._alone = {}

    def alone(self, name, who=0):
        """Return a request's steps, its duration in ms, and its replies."""
        stage = self._stage

        def run():
            stage.gate.hold_from(None)
            began_ns = stage.loop.now_ns
            replies = stage.ask(*self._scene[name], client=self._clients[who])
            return stage.gate.steps, (stage.loop.now_ns - began_ns) / 1e6, replies

        if (name, who) not in self._alone:
            self._alone[name, who] = forked(run)
        return self._alone[name, who]

    def serial_outcomes(self, pair):
        sizes = [len(self._scene[name]) for name in pair]
        orders = combinations(range(sum(sizes)), sizes[0])
        expiries = range(sum(sizes) + 1) if self._scene.expiry_ns else [None]
        return [forked(self._serial, pair, *each) for each in product(orders, expiries)]

    def overlaps(self, pair):
        """Yield the description and the outcome of each overlap."""
        options = self._options
        has_cuts = self._cuts(pair, 0) or self._cuts(pair, 1)
        offsets = options.offsets or int(not has_cuts)
        for first in range(len(set(pair))):
            name, cuts = pair[first], self._cuts(pair, first)
            for cut in spread(cuts, options.cuts):
                yield (
                    f"{name} is held at step {cut}",
                    forked(self._held, pair, first, cut, None),
                )
            for both in spread([*product(cuts, self._cuts(pair, 1 - first))], options.both):
                text = f"{name} and then the other are held at steps {both}"
                yield text, forked(self._held, pair, first, *both)
            for number in range(first, offsets):  # Without a delay, neither is first.
                ms = min(self.alone(name, first)[1], OFFSET_MS_MAX) * number / offsets
                yield f"{name} is {ms:.2f} ms ahead", forked(self._offset, pair, first, ms)

    def _cuts(self, pair, who):
        """Return the steps at which to hold a request: between its calls, or also around them."""
        steps = self.alone(pair[who], who)[0]
        cuts = [at for at, step in enumerate(steps) if step != ANSWER]
        return [*cuts, len(steps) - 1] if self._options.edges and steps else cuts[1:]

    def _run_to_expiry(self, after_ms):
        if self._scene.expiry_ns:
            loop = self._stage.loop
            loop.run(max((self._scene.expiry_ns - loop.now_ns) / 1e6 + after_ms, 0))

    def _serial(self, pair, turns_of_first, turn_of_expiry):
        left, replies = [list(self._scene[name]) for name in pair], [[], []]
        for turn in range(sum(map(len, left))):
            if turn == turn_of_expiry:
                self._run_to_expiry(AFTER_EXPIRY_MS)
            who = turn not in turns_of_first
            replies[who] += self._stage.ask(left[who].pop(0), client=self._clients[who])
        return self._outcome(replies)

    def _held(self, pair, first, cut, other_cut):
        self._run_to_expiry(BEFORE_EXPIRY_MS)
        loop = self._stage.loop
        begun = [self._hold(pair, first, cut), self._hold(pair, 1 - first, other_cut)]
        self._stage.gate.hold_from(None)
        for client, held in begun:
            for go in held:
                loop.call_soon(go)
            loop.run(BLOCKED_MS, client.is_done)
        return self._outcome(map(self._stage.wait, self._clients))

    def _hold(self, pair, who, cut):
        loop, client, held = (
            self._stage.loop,
            self._clients[who],
            self._stage.gate.hold_from(cut),
        )
        client.begin(self._scene[pair[who]])
        loop.run(BLOCKED_MS, lambda: bool(held) or client.is_done())
        loop.run(QUIET_MS if held else self._scene.settle_ms)
        return client, held

    def _offset(self, pair, first, delay_ms):
        self._run_to_expiry(BEFORE_EXPIRY_MS)
        self._clients[first].begin(self._scene[pair[first]])
        self._stage.loop.run(delay_ms)
        self._clients[1 - first].begin(self._scene[pair[1 - first]])
        return self._outcome(map(self._stage.wait, self._clients))

    def _outcome(self, replies):
        texts = self._masked(" ; ".join(each) for each in replies)
        self._run_to_expiry(AFTER_EXPIRY_MS)
        self._stage.loop.run(self._scene.settle_ms)
        state = self._masked(self._stage.ask(*self._scene.probes))
        return Outcome(texts, state, tuple(self._stage.complaints()))

    def _masked(self, texts):
        return tuple(re.sub(self._scene.masked, "#", text) for text in texts)
