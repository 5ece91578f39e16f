"""The ring's libraries of Lua functions, and each node's cache of them."""
