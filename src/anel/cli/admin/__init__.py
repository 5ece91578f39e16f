"""Commands that inspect and administer a running ring."""
