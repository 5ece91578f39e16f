"""The guarantees of Kafka."""

from tests.guarantees.rows import Section

SECTIONS = (Section("Kafka", ()),)
