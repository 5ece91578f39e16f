"""Orders as a log of events: replay, windows, and four ways to send one."""
