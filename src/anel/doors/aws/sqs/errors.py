"""SQS's errors. Each also has a code from the query protocol, which SDKs still show."""

from anel.doors.aws.errors import AwsError, shown

_PREFIXED = frozenset(
    {
        "BatchEntryIdsNotDistinct",
        "BatchRequestTooLong",
        "EmptyBatchRequest",
        "InvalidBatchEntryId",
        "MessageNotInflight",
        "TooManyEntriesInBatchRequest",
        "UnsupportedOperation",
    }
)
_QUERY_CODES = {
    "QueueDoesNotExist": "AWS.SimpleQueueService.NonExistentQueue",
    "QueueNameExists": "QueueAlreadyExists",
    **{code: f"AWS.SimpleQueueService.{code}" for code in sorted(_PREFIXED)},
}
_JSON_CODES = {
    "InvalidParameterValue": "InvalidParameterValueException",
    "MissingParameter": "MissingRequiredParameterException",
}
_NOT_FOUND = frozenset(
    {"InvalidAddress", "ReceiptHandleIsInvalid", "ResourceNotFoundException"}
)


class SqsError(AwsError):
    def __init__(self, code: str, message: str) -> None:
        super().__init__(
            _JSON_CODES.get(code, code), message, 404 if code in _NOT_FOUND else 400
        )
        self.query_code = _QUERY_CODES.get(code, code)


def invalid(message: str) -> SqsError:
    return SqsError("InvalidParameterValue", message)


def invalid_value(parameter: str, value: object, reason: str) -> SqsError:
    return invalid(
        f"Value {shown(value)} for parameter {parameter} is invalid. Reason: {reason}."
    )


def missing(parameter: str) -> SqsError:
    return SqsError("MissingParameter", f"The request must contain the parameter {parameter}.")


def not_built(what: str) -> SqsError:
    return SqsError("UnsupportedOperation", f"{what} is not supported by Anel")
