"""Creates what the settings declare, when a node starts."""
