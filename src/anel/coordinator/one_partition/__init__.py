"""Reads several ranges of one partition at one moment.

Source: CORRECTNESS 11; docs/design/write-and-read.md#isolation-within-a-partition.
"""
