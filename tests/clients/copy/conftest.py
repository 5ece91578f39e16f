"""Leaves out the tests that need other servers than redis-server. `make moves` names them."""

collect_ignore_glob = ["test_peers*.py", "test_real_*.py"]
