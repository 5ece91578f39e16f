"""The HTTP door: the console, metrics, and what the command line asks."""
