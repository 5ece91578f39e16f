"""The ring's log and what it decides: schema, roles and ring changes."""
