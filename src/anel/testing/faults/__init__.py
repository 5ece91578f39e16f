"""How requests at the doors are made to fail, for the fixtures and for `--anel-explore` alike.

Which request fails is decided elsewhere: by a test's call of `fail()`, or by the explorer's plan.
"""
