"""The requests on consumer groups, whose layouts are in `anel.doors.kafka.groups.apis`."""
