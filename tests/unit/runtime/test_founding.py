"""Under test: anel.runtime.founding, once a majority of the listed nodes shares a wrong guess."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from anel.config import InitialMember, NodeConfig
from anel.data.token import leaf_end
from anel.internode.handshake import QUESTION
from anel.runtime.born import initial_ring
from anel.runtime.founding import Founding

LISTED = [InitialMember(f"{n:02}" * 16, f"127.0.0.1:700{n}", [leaf_end(n)]) for n in (1, 2, 3)]
CONFIG = NodeConfig(initial_ring=LISTED)
JOINED_LATER = b"\x04" * 16


class Store:
    recovering = False

    def __init__(self):
        self.meta, self.damage = {}, ""
        self.get_meta, self.put_meta = self.meta.get, self.meta.__setitem__

    def distrust(self, why):
        self.damage = why


@pytest.mark.parametrize(
    ("sender", "after_s", "agreement"),
    [(JOINED_LATER, 2, "rounds"), (LISTED[2].id, 2, "auto"), (JOINED_LATER, 60, "auto")],
)
def test_only_an_early_hello_from_a_grown_ring_corrects_two_empty_founders(
    sender, after_s, agreement
):
    founding, store, refused, clock = Founding(CONFIG), Store(), [], SimpleNamespace(ns=1)
    node = SimpleNamespace(
        is_ready=True,
        ring=SimpleNamespace(members=LISTED),
        env=SimpleNamespace(now_ns=lambda: clock.ns),
    )
    transport = SimpleNamespace(links_up=1, refused_peers=lambda: refused)
    founding.config_for(store)
    founding.look(node, store, transport)

    clock.ns += after_s * 10**9
    ring_id = initial_ring(replace(CONFIG, agreement="rounds")).ring_id
    refused.append(replace(QUESTION, ring_id=ring_id, node_id=sender))
    founding.look(node, store, transport)
    assert bool(store.damage) == (agreement == "rounds")
    assert founding.config_for(store).agreement == agreement
