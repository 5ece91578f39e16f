"""The guarantees of Lambda."""

from tests.guarantees.rows import Section

SECTIONS = (Section("Lambda", ()),)
