"""Kafka in the console."""
