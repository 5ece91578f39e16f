"""Checks requests for server-side encryption as S3 does; Anel only stores and reports them.

Source: Amazon S3 API Reference, "PutObject", "GetObject" and "PutBucketEncryption".
"""

from base64 import b64decode

import msgspec

from anel.doors.aws.errors import shown
from anel.doors.aws.s3 import xml
from anel.doors.aws.s3.call import Call
from anel.doors.aws.s3.errors import invalid, malformed
from anel.doors.aws.shapes import Json

HEADER = "x-amz-server-side-encryption"
_KEY, _CONTEXT = f"{HEADER}-aws-kms-key-id", f"{HEADER}-context"
_BUCKET_KEY = f"{HEADER}-bucket-key-enabled"
_WITH_KMS = ("aws:kms", "aws:kms:dsse")
_METHODS = ("AES256", *_WITH_KMS)
_CHOOSING = ("PutObject", "PostObject", "CopyObject", "CreateMultipartUpload")
_REFUSING = ("GetObject", "HeadObject", "GetObjectAttributes", "UploadPart", "UploadPartCopy")


def check_headers(call: Call, operation: str) -> None:
    """Refuse encryption headers that are wrong, or that the operation does not take."""
    headers, method = call.headers, call.headers.get(HEADER)
    if operation in _REFUSING and method is not None:
        raise invalid(f"{HEADER} header is not supported for this operation.")
    if operation not in _CHOOSING:
        return
    if method not in (None, *_METHODS):
        raise invalid(
            f"The encryption method '{shown(method)}' is not supported: use one of "
            f"{', '.join(_METHODS)}"
        )
    if method not in _WITH_KMS and (_KEY in headers or _CONTEXT in headers):
        raise invalid(
            "Server Side Encryption with AWS KMS managed key requires HTTP header "
            f"{HEADER} : aws:kms"
        )
    if method in _WITH_KMS and _has_version_2_signature(call):
        raise invalid(
            "Requests specifying Server Side Encryption with AWS KMS managed keys require AWS "
            "Signature Version 4."
        )
    if headers.get(_BUCKET_KEY, "false").lower() not in ("true", "false"):
        raise invalid(f"{_BUCKET_KEY} must be true or false")
    if _CONTEXT in headers:
        try:
            msgspec.json.decode(b64decode(headers[_CONTEXT]), type=dict[str, str])
        except ValueError:
            raise invalid(f"{_CONTEXT} must be a JSON object of strings, in Base64") from None


def check_configuration(configuration: Json) -> None:
    """Refuse a wrong default encryption of a bucket."""
    if len(configuration.get("Rule", ())) != 1:
        raise malformed("it takes one Rule")
    rule = xml.members(configuration["Rule"][0])
    if "ApplyServerSideEncryptionByDefault" in rule:
        default = xml.members(rule["ApplyServerSideEncryptionByDefault"])
        method = xml.text(default, "SSEAlgorithm")
        if method not in _METHODS:
            raise malformed(f"SSEAlgorithm must be one of {', '.join(_METHODS)}")
        if method not in _WITH_KMS and xml.text(default, "KMSMasterKeyID", ""):
            raise invalid("A KMSMasterKeyID needs the SSEAlgorithm aws:kms or aws:kms:dsse")


def _has_version_2_signature(call: Call) -> bool:
    in_header = call.headers.get("authorization", "").startswith("AWS ")
    return in_header or "AWSAccessKeyId" in call.query or "awsaccesskeyid" in call.headers
