"""Under test: what people build on Redis stays right when sixteen clients of three nodes run it.

A recipe is a public function in `book/`. It takes a `Crowd` and asserts its own invariant; it may
return a function with what must still hold once the servers are calm. Each passes on redis-server
first. With ANEL_COMMIT, the ring runs that commit of the history.

Source: docs/design/simulation.md#recipes.
"""

import inspect
import os
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
import redis

from anel.notices import Notice
from tests.acceptance.old_release import sources
from tests.clients.kit.redis_server import RedisServer
from tests.clients.recipes.book import (
    caches,
    limiters,
    locks,
    messages,
    queues,
    rankings,
    tokens,
)
from tests.clients.recipes.crowd import Crowd, Watch
from tests.clients.recipes.flood import flooded
from tests.kit.notices import logged_notices
from tests.process.kit.evidence import tell
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, addresses, is_at_rest, started
from tests.process.kit.waiting import HANG_SECONDS, wait_until

pytestmark = pytest.mark.redis_server

RECIPES = [
    function
    for module in (limiters, locks, tokens, rankings, queues, caches, messages)
    for name, function in vars(module).items()
    if inspect.isfunction(function)
    and function.__module__ == module.__name__
    and name[0] != "_"
]
# On Redis, these stay right although a client repeats a command.
FLOODED = [
    *(caches.autosave, limiters.sliding_log, rankings.high_scores),
    *(tokens.one_time_tokens, tokens.sequential_ids),
]


@pytest.fixture(scope="module")
def reference():
    with RedisServer() as server:
        yield [server.address]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    folder, variables = tmp_path_factory.mktemp("recipes"), LONG_NODE_TIMEOUTS
    if commit := os.environ.get("ANEL_COMMIT"):
        variables = variables | {"PYTHONPATH": str(sources(folder, commit))}
    with started(folder / "data", 3, variables=variables) as up:
        wait_until(lambda: is_at_rest(up))
        yield addresses(up)
    # A client that times out in a flood may leave the rest of its pipeline behind.
    assert logged_notices(up.data, except_for=Notice.REDIS_DROPPED_WRITES) == []


def run(recipe, servers, **options):
    with Watch().watching() as watch:
        if check := recipe(Crowd(servers, watch, **options)):
            check()


@pytest.mark.parametrize("recipe", RECIPES, ids=lambda recipe: recipe.__name__)
def test_a_recipe_holds(recipe, reference, nodes):
    for servers in (reference, nodes):
        try:
            run(recipe, servers)
        except redis.TimeoutError:
            tell(f"{recipe.__name__}: a client timed out, so it runs again with patient ones")
            run(recipe, servers, socket_timeout=HANG_SECONDS)


def run_flooded(servers):
    """Run five recipes in one flood; return each one's outcome as a future."""

    def finish(running):
        if check := running.result():
            check()

    with Watch(tolerates_errors=True).watching() as watch, ThreadPoolExecutor(5) as pool:
        with flooded(servers):
            runs = [pool.submit(recipe, Crowd(servers, watch)) for recipe in FLOODED]
            wait(runs)
        outcomes = [pool.submit(finish, each) for each in runs]
    tell(f"a flood of {len(servers)} servers caused {watch.doubts} timeouts and errors")
    return dict(zip(FLOODED, outcomes, strict=True))


@pytest.fixture(scope="module")
def floods(reference, nodes):
    return run_flooded(reference), run_flooded(nodes)


@pytest.mark.parametrize("recipe", FLOODED, ids=lambda recipe: recipe.__name__)
def test_a_recipe_holds_under_a_flood(recipe, floods):
    for outcomes in floods:
        outcomes[recipe].result()
