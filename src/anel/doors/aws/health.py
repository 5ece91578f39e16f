"""Answers the health checks that set-up scripts bring along from MinIO and LocalStack."""

import json
from collections.abc import Mapping

from anel.doors.aws.s3.call import Call, Operation, empty
from anel.doors.aws.s3.errors import S3Error, not_built
from anel.doors.kit.http import Request, Response

_LOCALSTACK = "/_localstack/health"
_LIVE = "/minio/health/live"
_PATHS = (
    *(_LOCALSTACK, _LIVE, "/minio/health/ready"),
    *("/minio/health/cluster", "/minio/health/cluster/read"),
)
_SERVICES = ("dynamodb", "dynamodbstreams", "lambda", "s3", "sns", "sqs", "sts")


def is_health_check(request: Request, query: Mapping[str, str]) -> bool:
    """A signed request for such a path is one for an object in the bucket `minio`."""
    return (
        request.path in _PATHS
        and request.method in ("GET", "HEAD")
        and "authorization" not in request.headers
        and not query.keys() & {"Signature", "X-Amz-Signature"}
    )


async def _check(call: Call) -> Response:
    if call.query.get("maintenance") == "true":
        raise not_built("Asking whether a node may be taken down")
    if call.path != _LIVE and call.store.backend.is_cut_off:
        raise S3Error("ServiceUnavailable", "This node cannot reach most of its ring")
    if call.path != _LIVE and call.store.backend.is_detoured:
        raise S3Error("ServiceUnavailable", "Other nodes serve what this one cannot")
    if call.path != _LOCALSTACK:
        return empty()
    # With a space after each colon, since scripts search for `"s3": "running"`.
    return Response(json.dumps({"services": dict.fromkeys(_SERVICES, "running")}).encode())


HEALTH = Operation("HealthCheck", _check, None)
