"""Commands about the connection, the server, pub/sub and the whole keyspace."""
