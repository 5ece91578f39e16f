"""`anel up`: a ring on this machine, and the supervisor of its nodes."""
