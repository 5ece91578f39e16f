"""Restores a backup into a ring. It uses no socket and no clock, so storms run it."""
