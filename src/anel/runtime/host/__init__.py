"""The node as doors see it: the backends behind each protocol."""
