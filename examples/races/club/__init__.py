"""Ten small programs with one race each."""
