"""Turns damaged stores into a backup.

::

    stores     which of a node's stores to read
    copying    each of them -> a copy with all that is certain, and a record of its damage
    salvage    the copies together -> the losses, and a patch (`anel.backup.reading.judging`)
    lone       a lone node's copy and that patch -> an ordinary backup, or the node's new store

A ring's copies are judged again by the restore, which is the first to see those of all machines.

Source: CORRECTNESS 6; docs/design/backups.md#salvage.
"""
