"""What keeps a node that was away from serving by its old schema and roles."""
