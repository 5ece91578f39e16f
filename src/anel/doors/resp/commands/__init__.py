"""The commands on keys, by type, each with its arity, key positions and flags."""
