"""The boto3 clients through which the samples reach a node."""

from functools import cache

from botocore.exceptions import ClientError

from tests.kit import aws
from tests.process.kit.waiting import wait_until


@cache
def client(clients, service="dynamodb"):
    """Return a client of the node; it signs with a new access key where a login is needed."""
    key = _access_key(clients) if clients.needs_login else ("dummy", "dummy")
    return _connect(clients, service, key)


def _connect(clients, service, key):
    host, port = clients.address("aws")
    made = aws.connect(f"http://{host}:{port}", service, key=key)
    clients.callback(made.close)
    return made


@cache
def _access_key(clients):
    """Make a key, and wait until the clients' node has heard of it."""
    lines = clients.anel("role", "add-key", clients.login.name).splitlines()
    shown = dict(line.removeprefix("export ").split("=", 1) for line in lines if "=" in line)
    key = (shown["AWS_ACCESS_KEY_ID"], shown["AWS_SECRET_ACCESS_KEY"])
    sts = _connect(clients, "sts", key)

    def is_known():
        try:
            return sts.get_caller_identity()
        except ClientError as error:
            if error.response["Error"]["Code"] != "UnrecognizedClientException":
                raise
            return False

    wait_until(is_known)
    return key
