"""CQL's functions, operators and aggregates: found by name and arguments, run on wire bytes."""
