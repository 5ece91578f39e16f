"""The guarantees of Redis."""

from tests.guarantees.rows import Section

SECTIONS = (Section("Redis", ()),)
