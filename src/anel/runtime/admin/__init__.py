"""What operators ask of a running node: status, metrics, ring and role changes, restore."""
