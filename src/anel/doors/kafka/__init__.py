"""The Kafka door: topics, their logs, consumer groups and transactions, on any node."""
