"""Reads of local indexes whose order is not the ring's: materialized views and vector search."""
