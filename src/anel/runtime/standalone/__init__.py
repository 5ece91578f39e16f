"""A node without a settings file or peers, as a compose file or a CI job starts it.

Source: docs/design/deployment.md#a-standalone-node.
"""

ROLE = "default"  # Redis's clients log in as this role if they are given only a password.
PASSWORD = "ANEL_PASSWORD"
KEY_ID, SECRET = "ANEL_ACCESS_KEY_ID", "ANEL_SECRET_ACCESS_KEY"
NO_LOGIN = "ANEL_INSECURE_NO_LOGIN"
SECOND_PORT_OFFSET = 10_000  # From the usual port of a door.
