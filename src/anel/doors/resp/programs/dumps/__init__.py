"""DUMP and RESTORE: values in the format of Redis's RDB files."""
