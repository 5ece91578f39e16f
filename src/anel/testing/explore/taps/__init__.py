"""What each protocol allows to happen to a request, and how to make it happen.

A tap wraps a door of a test's ring; the doors themselves know nothing of it.
docs/testing/faults.md gives the sources of the faults.
"""
