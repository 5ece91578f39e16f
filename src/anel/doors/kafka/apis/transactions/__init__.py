"""The requests on transactions: a producer's, and those of tools."""
