"""Whether a node is cut off from most of its ring, so that its clients are better off elsewhere.

CQL's drivers then get `UP` for all peers, and Redis's cluster clients are sent to another node,
even if that is really dead. When a ring splits into equal halves, neither counts as cut off. Plain
`/readyz` ignores this, since it also tells systemd that a node has started, and must not wait for
nodes that are started later.
"""

from anel.node.parts import NodeParts


def is_cut_off(node: NodeParts) -> bool:
    """Return whether this node considers more than half of the token owners dead.

    They may in fact be alive, and able to serve this node's clients. Suspects do not count,
    since a busy machine has them too; nor does exactly half, which both sides would see.
    """
    if not (node.membership.dead and node.ring.is_formed):
        return False  # With `resp.cluster_down` every command asks, so this is quick.
    owners = [member.node for member in node.ring.view.members if member.tokens]
    own = node.settings.node
    dead = sum(each != own and not node.membership.is_alive(each) for each in owners)
    return 2 * dead > len(owners)
