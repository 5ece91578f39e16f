"""The guarantees of SQS and SNS."""

from tests.guarantees.rows import Section

SECTIONS = (Section("SQS and SNS", ()),)
