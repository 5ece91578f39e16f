"""Programs: atomic read-modify-write operations on one partition, ordered by consensus.

Every Redis command and every conditional CQL statement is a program. Start with `program`,
then read `runner`.
"""
