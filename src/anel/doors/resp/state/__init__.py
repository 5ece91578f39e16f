"""What a node's door remembers between commands, apart from pub/sub."""
