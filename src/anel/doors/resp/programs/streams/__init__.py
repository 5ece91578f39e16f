"""What commands do to streams and their consumer groups."""
