"""Finds retry bugs by running a test again with each fault that its requests may meet.

    faults.py     names a fault, as the replay flag and the markers write it
    trial.py      one run: its requests, and the faults that they meet
    taps/         what each protocol allows to happen to a request
    origins.py    which line of code made a request; client_hooks.py finds that out
    workers.py    kills a worker after a request, and runs it again
    calls.py      sees how the test's calls end, and repeats one that has failed
    diversion.py  stands in for a function, for those two
    search.py     which faults to try, and the fewest that make the test fail
    validator.py  whether a run has passed, surfaced the injected error, or failed
    exceptions.py whether an exception is the injected one, the application's own, or a slip
    results.py    the status and the cursor in what a call has returned
    statements.py what a test's failed statement compares, and whose result it checks
    baseline.py   the findings that a team has accepted
    findings.py   the findings of all tests, each told in full once
    reruns.py     runs a test again, for this search and for `anel.testing.races`
    report.py     the sentences
    plugin.py     `pytest --anel-explore`; `anel explore` is in anel.cli

docs/testing/find-retry-bugs.md is the manual.

Source: docs/design/finding-bugs.md#retry-bugs.
"""

RACE = "race:"  # Starts the replays, patterns and baseline entries of `anel.testing.races`.
