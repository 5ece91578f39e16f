"""Teaching modes that a node loads on request: first copy and routing by Chord."""
