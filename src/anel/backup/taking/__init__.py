"""Takes a backup, into a local folder (`local`) or a target (`sending`), with one `outcome`."""
