"""What a store looks like on disk: the names of its files, and its formats."""
