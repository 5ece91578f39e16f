"""Finds races by overlapping two calls that a test makes, and comparing with the calls in turn.

    requests.py   what a request of each client touches, and whether its condition has failed
    hooks.py      hooks the clients, so that a request can be noted and held back
    calls.py      finds the functions through which a test calls the application
    copies.py     gives a repeated call arguments and a test client of its own
    turns.py      runs two calls, one request at a time
    stored.py     reads what the rings hold afterwards
    values.py     turns results and data into plain values, and into text without what varies
    runs.py       one run of a test, up to the two calls
    validator.py  whether some order of the whole calls gives an outcome, or correct code may
    search.py     which calls to overlap, and where
    story.py      the sentences
    excerpts.py   the parts of a long value that differ from others
    plugin.py     `pytest --anel-races`

Replays, markers and the baseline are those of `anel.testing.explore`. docs/testing/find-races.md is
the manual.

Source: docs/design/finding-bugs.md#races.
"""

# With the first two runs and the end of the last pair, a test takes about 20.
RUNS_DEFAULT = 15
