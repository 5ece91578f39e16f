"""What nodes need to share a process with other code, in `anel up --in-process` and in tests."""
