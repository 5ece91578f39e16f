"""Leaves out the tests that need Valkey and MinIO. `make moves` names them."""

collect_ignore = ["test_peers.py"]
