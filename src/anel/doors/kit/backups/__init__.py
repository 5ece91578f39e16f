"""What the doors and `anel.backup` share: how a door declares its objects, and a node's orders."""
