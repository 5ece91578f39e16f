"""The status of the whole ring, which `anel status` and the console both join from the nodes' own."""
