"""Assembles one node from its parts (`parts`) and runs its lifecycle (`node`)."""
