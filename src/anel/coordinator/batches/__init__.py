"""Writes batches of several partitions: their log, reissue and replay (CORRECTNESS 5 and 9)."""
