"""Every event of a ring's life, beside N and 10 N of quiet data: `python -m bench.growth`."""
