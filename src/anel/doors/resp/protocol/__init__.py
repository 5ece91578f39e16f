"""RESP on the wire: requests, replies, errors, numbers and patterns."""
