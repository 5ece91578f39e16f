"""Statements that define keyspaces, tables, types, indexes and roles."""
