"""Commands about the connection, the server, scripts and the whole keyspace."""
