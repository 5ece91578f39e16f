"""Agreement by Raft groups: one group for all ranges that the same replicas hold.

::

    asking      on the node that a client asked: finds who leads the key's group, asks again
    leader      evaluates programs on the applied rows; what they change is one log entry
    follower    takes the entries, acknowledges them once they are on disk
    election    who leads: terms, votes, and a question before a candidate disturbs anybody
    reads       answered once a majority has heard from the leader after they came
    copying     the rows themselves, for a follower that lacks entries the log has no more
    log         entries, votes and applied rows; what a tick changes is one write and one fsync
    answers     what each program was answered, so that one sent again is not run again
    attempts    which writes came of late, so that a second copy of a message is not taken
    frames      the messages between members, as bytes
    messages    which part of which group takes each
    groups      which groups a node is in, and what each has

A group never changes its members. It is Raft as Ongaro's thesis has it ("Consensus: Bridging
Theory and Practice", 2014), with pre-vote and ReadIndex, without leases.
"""
