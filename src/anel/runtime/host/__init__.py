"""The running node, and the backends through which doors use it."""
