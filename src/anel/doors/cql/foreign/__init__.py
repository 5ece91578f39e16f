"""The tables of other protocols, as CQL shows them."""
