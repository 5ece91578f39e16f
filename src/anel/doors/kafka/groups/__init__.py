"""Consumer groups. Each is one partition of the ring, so no coordinator lives in a node's memory.

::

    *_requests    turn the requests of `apis` into commands
    store, lag    run commands and read groups, on any node
    commands      what a program is asked, and what it replies
    evaluator     a program: membership (rebalances) and offsets, on the rows of one group
"""
