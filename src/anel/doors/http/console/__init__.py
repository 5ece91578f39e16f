"""The web console: the documents that a node serves, and the scripts in `static/`."""
