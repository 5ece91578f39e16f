"""The AWS port: one HTTP endpoint for all AWS services that the ring offers."""
