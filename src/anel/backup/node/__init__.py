"""A node's part: it keeps checkpoints, serves their files, and writes what a restore sends."""
