"""DynamoDB's operations; each module lists its own in `OPERATIONS`."""
