"""Kafka's transactions: two-phase commit, with each transactional id as one partition of the ring.

::

    coordinator      the steps across partitions, run by whichever node is asked or sweeps
    record           a program: the state of one transactional id, where the decision is taken
    upkeep           what the sweeper does with overdue transactions and groups

The requests are in `kafka.apis.transactions`; `kafka.participant` is what logs and groups are told.
"""
