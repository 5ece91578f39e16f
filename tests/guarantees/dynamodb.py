"""The guarantees of DynamoDB and its streams."""

from tests.guarantees.rows import Section

SECTIONS = (Section("DynamoDB and its streams", ()),)
