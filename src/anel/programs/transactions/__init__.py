"""Transactions over several partitions: two-phase commit with partition locks and wound-wait.

::

    LOCK     each partition, in parallel   take the lock, run the partition's programs, and keep
                                           their writes as an intent beside the lock
    USE      locked partitions, if needed  read further rows, for a transaction that is evaluated
                                           at its coordinator; its writes go into the record
    DECIDE   the record                    commit with all locks' stamps, or abort; the first
                                           decision holds
    FINISH   each partition, in parallel   apply the intent if the record names this lock; unlock
    CLOSE    the record                    mark it done, so that it can expire

Each step is an ordinary program on one partition (`steps`), so locks and records are replicated,
moved and repaired as rows. `coordinator` drives the steps from the client's node, and recovers the
transactions of nodes that died. `locks` has the lock's format, and the queue in which programs wait
for it at the leader. `turns` queues one node's transactions locally, so that they do not compete at
the leader. `shares` divides a transaction by partition, and bounds what its steps load.

The steps for one Raft group travel together, and a transaction within one group needs none of them
(`bundles`).

Source: CORRECTNESS 19; docs/design/transactions.md#transactions-with-locks; Rosenkrantz,
Stearns and Lewis (1978) for wound-wait.
"""
