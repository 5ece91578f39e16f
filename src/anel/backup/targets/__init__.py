"""Targets: folders and buckets that hold many backups."""
