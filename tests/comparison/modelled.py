"""Clients that keep a model of their own data, and compare every answer with it.

An action is a generator. It yields a request and is sent the response, with which it checks and
updates the model. Responses are handled in the order of the requests, so an action that was sent
behind a write, without waiting for it, must see that write.
"""

import random
from collections import deque
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from time import monotonic, sleep
from typing import Any

from tests.comparison.run import Difference, Disturbed, Run

Action = Generator[Any, Any, Any]
Weights = Mapping[Callable[[], Action], float]

TIMEOUT_S = 60  # Far above what is needed: machines that test are slow and shared.
_ROUNDS = 4
_DEPTHS = (1, 1, 2, 4, 12, 30)
_SCENARIO_REQUESTS = 12
_SHOWN_CHARS = 700


class ModelledClient(ExitStack):
    """The only user of one table, bucket, queue or topic, whose name is `name`.

    Attributes:
    """

    def __init__(self, run: Run, name: str, seed: float) -> None:
        super().__init__()
        self.run, self.name, self.random = run, name, random.Random(seed)
        self.answers = 0
        self._scenario: deque[tuple[int, Any]] = deque(maxlen=_SCENARIO_REQUESTS)
        self._latest: dict[str, Any] = {}

    def create(self) -> Action:
        """Connect, and create what this client works on."""
        raise NotImplementedError

    def exchange(self, node: int, requests: Sequence[Any]) -> Iterator[Any]:
        """Send requests without waiting for each other, and yield their responses in order."""
        raise NotImplementedError

    def short_actions(self) -> Weights:
        """Return the actions of exactly one request."""
        raise NotImplementedError

    def long_actions(self) -> Weights:
        """Return the actions that may make several requests; nothing is sent behind one."""
        raise NotImplementedError

    def check_all(self) -> Action:
        """Compare all data with the model."""
        raise NotImplementedError

    def draw_pipeline(self, depth: int) -> list[Action]:
        actions = [self.weighted(self.short_actions())() for _ in range(depth)]
        if self.chance(0.6):
            actions.append(self.weighted(self.long_actions())())
        return actions

    def play(self, pipelines: int) -> None:
        """Play random pipelines. The first is a deep one, since it may follow an idle time."""
        for number in range(pipelines):
            self.perform(*self.draw_pipeline(self.pick(_DEPTHS if number else _DEPTHS[-2:])))

    def perform(self, *actions: Action) -> None:
        """Send the actions' first requests together; each further one goes to any node."""
        try:
            waiting = [(action, next(action)) for action in actions]
            while waiting:
                node, sent, waiting = self.random.randrange(self.run.kind.nodes), waiting, []
                responses = self.exchange(node, [request for _, request in sent])
                for (action, request), response in zip(sent, responses, strict=True):
                    self._scenario.append((node, request))
                    self.answers += 1
                    if (following := _resume(action, response)) is not None:
                        assert action is actions[-1], "only the last action may be long"
                        waiting.append((action, following))
        except TimeoutError as error:
            raise Disturbed(f"{self.name} got no answer in {TIMEOUT_S} s") from error

    def expect(self, what: str, found: object, expected: object) -> None:
        if found != expected:
            raise self.difference(
                f"{what}:\n  ring:  {_shown(found)}\n  model: {_shown(expected)}"
            )

    def require(self, holds: object, what: str, found: object) -> None:
        """Check an answer of which the model allows several."""
        if not holds:
            raise self.difference(f"{what}, but the ring answered {_shown(found)}")

    def difference(self, what: str) -> Difference:
        scenario = [f"to node {node}: {_shown(request)}" for node, request in self._scenario]
        return Difference(f"{self.name}: {what}", scenario)

    def polling(self, what: str) -> Iterator[None]:
        """Pace a loop that waits for work which the ring does in the background."""
        began = monotonic()
        while (waited_s := monotonic() - began) < TIMEOUT_S:
            yield
            sleep(min(waited_s / 10, 0.25))
        raise Disturbed(f"{self.name} waited in vain for {what}")

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, choices):
        return self.random.choice(list(choices))

    def some(self, choices, most: int) -> list:
        choices = list(choices)
        return self.random.sample(choices, self.random.randint(1, min(most, len(choices))))

    def weighted(self, weights: Mapping):
        return self.random.choices(list(weights), list(weights.values()))[0]

    def often_again(self, kind: str, choices):
        """Pick a key, often the one before, so that a request reads what was just written."""
        if kind not in self._latest or self.chance(0.6):
            self._latest[kind] = self.pick(choices)
        return self._latest[kind]

    def text(self, large_chars: int = 70_000) -> str:
        """Return a new text: mostly short, and now and then beyond thresholds of usual size."""
        size = self.weighted({8: 60, 60: 25, 400: 10, 3_000: 4, large_chars: 1})
        return self.random.randbytes(self.random.randint(size // 2, size) // 2 + 1).hex()


def compare_clients(run: Run, kind: type[ModelledClient], pipelines: int) -> int:
    """Let two clients work at once, beside the data of a third, which must stay as it is."""
    with ExitStack() as stack:
        clients = [
            stack.enter_context(kind(run, name, run.random.random()))
            for name in ("first", "second", "resting")
        ]
        for client in clients:
            client.perform(client.create())
        clients[-1].play(pipelines // 10)
        # A new ring waits for a minute before its first purge, unless that time is shrunk.
        purges = run.random.random() < 0.5 and not run.threshold("repair.purging:SETTLE_US")
        with ThreadPoolExecutor(2) as threads:
            for number in range(_ROUNDS):
                if purges and number == _ROUNDS - 2:
                    _order_purge(run)
                elif purges and number == _ROUNDS - 1:
                    _await_purge(run, clients[0])
                elif run.random.random() < 0.3:
                    run.idle()
                play = partial(kind.play, pipelines=pipelines // _ROUNDS)
                _raise_gravest([threads.submit(play, client) for client in clients[:2]])
        for client in clients:
            client.perform(client.check_all())
        return sum(client.answers for client in clients)


def _order_purge(run: Run) -> None:
    with run.clients(0) as operator:
        operator.http("POST", "/reclaim", b"{}", {"Content-Type": "application/json"})


def _await_purge(run: Run, client: ModelledClient) -> None:
    for _ in client.polling("a purge"):
        if run.ring.metric(0, "anel_purge_rounds_total"):
            return
        run.idle()


def _raise_gravest(futures) -> None:
    """One client's timeout must not hide what the other has found."""
    errors = [error for future in futures if (error := future.exception())]
    if errors:
        raise min(errors, key=lambda error: isinstance(error, Disturbed))


def _resume(action: Action, response: object) -> object | None:
    try:
        return action.send(response)
    except StopIteration:
        return None


def _shown(value: object) -> str:
    text = repr(value)
    return text if len(text) <= _SHOWN_CHARS else f"{text[:_SHOWN_CHARS]}... ({len(text)})"
