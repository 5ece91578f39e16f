"""Consumer groups. Each is one partition of the ring, so no coordinator lives in a node's memory.

::

    apis          the layouts of the requests, which `kafka.apis.groups` turns into commands
    store, lag    run commands and read groups, on any node
    commands      what a program is asked, and what it replies
    evaluator     a program, on the `rows` of one group:
      membership, rebalance    the classic protocol
      consumers, reconciler    the consumer protocol, with its `assignors`
      migration                a group with members of both; `embedded` has the classic ones' bytes
      offsets                  commits, also in transactions
"""
