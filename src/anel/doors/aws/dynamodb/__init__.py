"""DynamoDB: tables of items, kept in serial tables of the keyspace `dynamodb`."""
