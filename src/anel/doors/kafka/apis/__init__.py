"""The requests on logs, topics and the cluster: their layouts and their handlers."""
