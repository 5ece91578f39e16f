"""The table of wide requests."""
