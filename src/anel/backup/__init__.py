"""Backups and restores.

::

    backup     node/ (checkpoints) -> taking/ -> targets/, or a local folder
    restore    targets/ -> reading/ -> restoring/ -> POST /restore -> node/
    branch     targets/ -> reading/ -> twin
    salvage    salvaging/ -> reading/

The commands are in `anel.cli.backup`. Doors declare their objects with `anel.doors.kit.backups`.
This package imports no single door: it finds what only a door knows through `anel.registry`.
"""
