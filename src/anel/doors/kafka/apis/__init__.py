"""Kafka's requests: their layouts and their handlers."""
