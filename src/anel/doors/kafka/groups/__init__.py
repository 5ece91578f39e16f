"""Consumer groups. Each is one partition of the ring, so no coordinator lives in a node's memory.

::

    requests      the wire's requests, as commands
    store         runs commands on any node; lists groups and computes their lag
    commands      what a program is asked, and what it replies
    evaluator     a program: membership (rebalances) and offsets, on the rows of one group
"""
