"""The table of commands, and those on keys: arity, key positions and flags."""
