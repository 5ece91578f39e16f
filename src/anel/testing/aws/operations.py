"""The names of the AWS door's operations, so that a misspelt one in a test does not go unseen."""

import warnings
from difflib import get_close_matches

from anel.doors.aws.dynamodb import service as dynamodb
from anel.doors.aws.dynamodb import streams
from anel.doors.aws.lambdas import exchange as lambdas
from anel.doors.aws.s3 import routes as s3
from anel.doors.aws.sns import service as sns
from anel.doors.aws.sqs import service as sqs


def canonical(operation: str) -> str:
    """Return one spelling for the API's `PutItem` and boto3's `put_item`."""
    return operation.replace("_", "").lower()


_NAMES = {
    canonical(name): name
    for module in (dynamodb, streams, lambdas, s3, sns, sqs)
    for name in (*module.OPERATIONS, "GetCallerIdentity", "*")
}


def warn_if_unknown(operation: str) -> None:
    """Warn at the line that called this function's caller."""
    if canonical(operation) not in _NAMES:
        similar = get_close_matches(canonical(operation), _NAMES, n=1)
        hint = f"; did you mean {_NAMES[similar[0]]}?" if similar else ""
        warnings.warn(f"Anel has no operation {operation!r}{hint}", stacklevel=3)
