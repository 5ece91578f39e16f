"""The ring's log, and the metadata that it orders: schema, roles and ring changes.

The log is decided by Paxos among a few voters, and applied by every node. Start with `log`.
"""
