"""Finds damage in a running store, and decides what it costs.

::

    failures          what an error of the database says about its files
    triage            whether a failure passes, restarts the node, or sets the store aside
    watched_store     the state in which both stores keep that
    notes             why a store was set aside, as a value and as stored text
    named_states      what the loss of each named state means to a salvage
    file_checks       verifies one file, past the caches
    file_scrub        the part of the scrub that reads files
    side_files        what a node's store keeps beside its database, and `scrub_progress`

Source: CORRECTNESS 6; docs/design/storage.md#failed-reads.
"""
