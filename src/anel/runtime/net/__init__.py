"""Sockets: the listener for clients, the links between nodes, and TLS."""
