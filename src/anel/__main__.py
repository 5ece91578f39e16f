"""Runs the command `anel` as `python -m anel`."""

from anel.cli.main import main

if __name__ == "__main__":
    main()
