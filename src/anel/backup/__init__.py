"""Backups and restores.

::

    backup     node/ (checkpoints) -> targets/
    restore    targets/ -> reading/ -> restoring/ -> POST /restore -> node/

The commands are in `anel.cli.backup`. Doors declare their objects with `anel.doors.kit.backups`.
This package imports no single door: it finds what only a door knows through `anel.registry`.
"""
