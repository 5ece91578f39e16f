"""Leaves out the long form, which needs Valkey and MinIO. `make moves` runs it."""

from tests.process.kit.evidence import IS_LONG

collect_ignore = [] if IS_LONG else ["test_peers.py"]
