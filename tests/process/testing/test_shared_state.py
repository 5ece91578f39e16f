"""A test's size limits and Redis functions end with it, and those of wider fixtures stay."""

import pytest

pytest_plugins = ["pytester"]

SUITE = """
import os, pytest, redis

def library(name):
    return f"#!lua name={name}\\nredis.register_function('{name}', function() return 1 end)"

@pytest.fixture(scope="module")
def shared(request):
    if request.config.option.anel:
        address = "127.0.0.1", int(os.environ["REDIS_PORT"])
    else:
        address = request.getfixturevalue("anel_session_ring").nodes[-1].address("resp")
    with redis.Redis(*address) as client, redis.Redis(*address, db=1) as other:
        client.config_set("maxmemory", 1_000_000)
        if request.config.option.anel:
            client.function_load(library("lasting"))
        yield client, other

@pytest.mark.parametrize("turn", [1, 2])
def test_finds_nothing_of_the_other_turn(request, shared, turn):
    client, other = shared
    if request.config.option.anel:
        assert client.fcall("lasting", 0) == 1
    else:
        request.getfixturevalue("anel_ring")
    assert client.config_get("maxmemory") == {"maxmemory": "1000000"}
    assert other.config_get("maxmemory-policy") == {"maxmemory-policy": "noeviction"}
    with pytest.raises(redis.ResponseError, match="Function not found"):
        client.fcall("own", 0)
    client.set("cart", "lamp")
    client.function_load(library("own"))
    assert client.fcall("own", 0) == 1
    client.config_set("maxmemory", 1)
    other.config_set("maxmemory-policy", "allkeys-lru")
"""


@pytest.mark.parametrize("flags", [[], ["--anel"]], ids=["anel_ring", "--anel"])
def test_limits_and_functions_do_not_reach_the_next_test(pytester, flags):
    pytester.makepyfile(SUITE)
    result = pytester.runpytest_subprocess("-o", "anel_redis_ports=none", *flags)
    result.assert_outcomes(passed=2)
