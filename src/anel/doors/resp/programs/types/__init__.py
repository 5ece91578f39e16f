"""What commands do to strings, lists, hashes, sets and sorted sets."""
