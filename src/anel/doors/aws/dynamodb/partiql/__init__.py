"""PartiQL: statements become the same trees, spans and programs as the other operations.

Source: Amazon DynamoDB Developer Guide, "PartiQL - a SQL-compatible query language".
"""
