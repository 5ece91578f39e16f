"""The guarantees of Cassandra."""

from tests.guarantees.rows import Section

SECTIONS = (Section("Cassandra", ()),)
