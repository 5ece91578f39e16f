"""Programs: atomic reads and writes of one partition, on which replicas agree."""
