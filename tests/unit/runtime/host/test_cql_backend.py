"""Under test: anel.runtime.host.cql_backend: what CQL clients are told of nodes that come and go."""

from anel.node.own_states import Feature
from anel.runtime.host.cql_backend import CqlNode
from tests.kit.logins import logins
from tests.kit.ring import WholeRing


def test_clients_hear_of_who_left_and_who_joined() -> None:
    town = WholeRing(4, rows=5)
    env = town.ring.machines[0].env
    assert env is not None
    backend = CqlNode(town.node(0), env, "c", logins())
    told: list[tuple[bytes, str]] = []
    backend.when_node_changed.append(lambda facts, what: told.append((facts.node, what)))
    leaver = town.ring.machines[3].settings.node
    assert len(backend.peer_facts()) == 3
    town.leave(3)
    town.becomes(0, 1, 2)
    assert told[0] == (leaver, "left")
    assert leaver not in [facts.node for facts in backend.peer_facts()]


def test_clients_hear_of_every_node_whose_tokens_have_moved() -> None:
    town = WholeRing(4, rows=0)
    backend = CqlNode(town.node(0), town.ring.machines[0].env, "c", logins())
    told = []
    backend.when_node_changed.append(lambda facts, what: told.append((what, len(facts.tokens))))
    town.world.run(2_000)
    town.ask(lambda done: town.node(0).change_requests.lay_out(True, done))
    town.becomes(0, 1, 2, 3)
    assert [each for each in told if each[0] != "up"] == [("moved", 1)] * 4


def test_a_member_of_the_previous_release_closes_the_gate() -> None:
    town = WholeRing(3, rows=0)
    env = town.ring.machines[0].env
    assert env is not None
    backend = CqlNode(town.node(0), env, "c", logins())
    assert backend.all_nodes_support(max(Feature).name)
    other = town.node(0).membership.endpoint(town.ring.machines[2].settings.node)
    assert other is not None
    other.states["level"] = max(Feature) - 1
    town.node(0).history.update()  # As gossip would have it do.
    assert not backend.all_nodes_support(max(Feature).name)
