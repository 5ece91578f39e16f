"""Which Raft group serves which token ranges, and how ranges are handed over."""
