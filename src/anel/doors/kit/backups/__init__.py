"""What a door needs to declare its objects to `anel.backup`."""
