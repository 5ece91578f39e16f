"""Opens the folders of a ring whose tables agreed by Paxos rounds, and moves them to Raft groups.

Only `anel.node` imports this package, on demand. Start with `switch`, then read `takeover`.
"""
