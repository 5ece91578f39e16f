"""The kit: the parts from which every door is built (`docs/howto/add-a-door.md`)."""
