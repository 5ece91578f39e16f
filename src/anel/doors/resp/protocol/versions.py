"""The version of Redis that a ring reports, and whose replies it gives.

Clients detect features by the version, so it rises only when every node has them.

Code that runs at the leader uses this module.
"""

REDIS_VERSION = "7.4.0"
PREVIOUS_REDIS_VERSION = "7.2.11"  # Of release 0.9.


def redis_version(allows_new_forms: bool) -> str:
    return REDIS_VERSION if allows_new_forms else PREVIOUS_REDIS_VERSION
