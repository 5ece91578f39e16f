"""Whether a ring can serve: what each node measures, and the one verdict that follows from it.

::

    gauges     this node's disk, links, leaders and failed requests, measured every second
    report     what it gossips of those measurements
    causes     findings, from the health reports of all nodes and from what is known of the ring
    verdict    well, at risk or failing; the status, the console and the metrics show it
    relays     leads a cut link through a third node
    detour     sends this node's clients to another one that serves better

Source: docs/design/health.md#the-verdict and docs/design/health.md#beside-a-half-sick-node.
"""
