"""Under test: a client's id names it in the whole ring, so no node takes it for another client."""

from contextlib import ExitStack

import pytest
import redis

from anel import testing
from tests.clients.kit.redis_client import redis_client


def test_another_nodes_client_id_is_refused_as_the_target_of_a_redirect() -> None:
    with testing.cluster(3) as ring, ExitStack() as stack:
        addresses = [node.address("resp") for node in ring.nodes] * 3
        clients = [stack.enter_context(redis_client(address)) for address in addresses]
        ids = [client.client_id() for client in clients]
        assert len(set(ids)) == len(ids)
        assert max(ids) < 2**53
        assert ids[0] < ids[3] < ids[6]
        with pytest.raises(redis.ResponseError, match="does not exist"):
            clients[1].client_tracking_on(clientid=ids[0])
        assert clients[3].client_tracking_on(clientid=ids[0]) == b"OK"
