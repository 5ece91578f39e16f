"""The catalog of topics, and their settings."""
