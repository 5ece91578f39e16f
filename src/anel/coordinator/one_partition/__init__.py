"""Reads several ranges of one partition at one moment (CORRECTNESS 11; decision 0158)."""
