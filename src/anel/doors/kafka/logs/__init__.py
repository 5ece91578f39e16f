"""The log of each partition of a topic, as one ring partition that programs change."""
