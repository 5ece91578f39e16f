"""The schema: keyspaces, tables, types and indexes, and how they change."""
