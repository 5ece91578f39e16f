"""The guarantees of S3."""

from tests.guarantees.rows import Section

SECTIONS = (Section("S3", ()),)
