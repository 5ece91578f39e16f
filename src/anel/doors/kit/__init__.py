"""The kit: the parts from which every door is built (`docs/design/add-a-door.md`)."""
