"""A handler that needs no client and no access key to leave a trace in the ring: it fails."""


def handler(event, context):
    raise ValueError("as planned")
