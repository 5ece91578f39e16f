"""Finds a request's operation by its method, by what its path names, and by its query."""

from collections.abc import Mapping
from functools import partial

from anel.doors.aws.errors import shown
from anel.doors.aws.health import HEALTH
from anel.doors.aws.s3 import (
    buckets,
    control,
    listings,
    multipart,
    notifications,
    reads,
    settings,
    writes,
)
from anel.doors.aws.s3.call import Call, Operation, empty
from anel.doors.aws.s3.errors import S3Error, not_built
from anel.doors.aws.s3.public import acls, policy_operations
from anel.doors.kit.http import Response
from anel.security.permissions import Permission

BUCKET, OBJECT = "bucket", "object"
_READ, _WRITE, _ALTER = Permission.SELECT, Permission.MODIFY, Permission.ALTER
_shared = partial(Operation, serves_outsiders=True)


async def _allow(_: Call) -> Response:
    return empty()  # The exchange has checked the CORS rules, and adds their headers.


PREFLIGHT = Operation("OptionsObject", _allow, None)
LIST_BUCKETS = Operation("ListBuckets", buckets.list_buckets, _READ)
CREATE_BUCKET = Operation("CreateBucket", buckets.create_bucket, Permission.CREATE)
POST_OBJECT = Operation("PostObject", writes.post_object, _WRITE)

ROUTES: dict[tuple[str, str, str], Operation] = {
    ("PUT", BUCKET, ""): CREATE_BUCKET,
    ("HEAD", BUCKET, ""): _shared("HeadBucket", buckets.head_bucket, None),
    ("DELETE", BUCKET, ""): Operation("DeleteBucket", buckets.delete_bucket, Permission.DROP),
    ("GET", BUCKET, "location"): _shared("GetBucketLocation", buckets.get_location, None),
    ("GET", BUCKET, "acl"): Operation("GetBucketAcl", acls.get_acl, _READ),
    ("PUT", BUCKET, "acl"): Operation("PutBucketAcl", acls.put_bucket_acl, _ALTER),
    ("GET", BUCKET, "policy"): Operation(
        "GetBucketPolicy", policy_operations.get_policy, _READ
    ),
    ("PUT", BUCKET, "policy"): Operation(
        "PutBucketPolicy", policy_operations.put_policy, _ALTER
    ),
    ("DELETE", BUCKET, "policy"): Operation(
        "DeleteBucketPolicy", policy_operations.delete_policy, _ALTER
    ),
    ("GET", BUCKET, "policyStatus"): Operation(
        "GetBucketPolicyStatus", policy_operations.get_status, _READ
    ),
    ("GET", BUCKET, ""): _shared("ListObjects", listings.list_objects, _READ),
    ("GET", BUCKET, "list-type"): _shared("ListObjectsV2", listings.list_objects_v2, _READ),
    ("GET", BUCKET, "versions"): Operation("ListObjectVersions", listings.list_versions, _READ),
    ("GET", BUCKET, "uploads"): Operation("ListMultipartUploads", listings.list_uploads, None),
    ("POST", BUCKET, ""): POST_OBJECT,
    ("POST", BUCKET, "delete"): Operation("DeleteObjects", writes.delete_objects, _WRITE),
    ("GET", OBJECT, ""): _shared("GetObject", reads.get_object, _READ),
    ("HEAD", OBJECT, ""): _shared("HeadObject", reads.head_object, _READ),
    ("PUT", OBJECT, ""): Operation("PutObject", writes.put_object, _WRITE),
    ("DELETE", OBJECT, ""): Operation("DeleteObject", writes.delete_object, _WRITE),
    ("GET", OBJECT, "attributes"): Operation(
        "GetObjectAttributes", reads.get_attributes, _READ
    ),
    ("GET", OBJECT, "torrent"): Operation("GetObjectTorrent", reads.get_torrent, _READ),
    ("GET", OBJECT, "acl"): Operation("GetObjectAcl", acls.get_acl, _READ),
    ("PUT", OBJECT, "acl"): Operation("PutObjectAcl", acls.put_object_acl, _WRITE),
    ("GET", OBJECT, "tagging"): Operation("GetObjectTagging", reads.get_tags, _READ),
    ("PUT", OBJECT, "tagging"): Operation("PutObjectTagging", writes.put_tags, _WRITE),
    ("DELETE", OBJECT, "tagging"): Operation("DeleteObjectTagging", writes.delete_tags, _WRITE),
    ("POST", OBJECT, "uploads"): Operation("CreateMultipartUpload", multipart.create, _WRITE),
    ("PUT", OBJECT, "uploadId"): Operation("UploadPart", multipart.upload_part, _WRITE),
    ("GET", OBJECT, "uploadId"): Operation("ListParts", multipart.list_parts, None),
    ("POST", OBJECT, "uploadId"): Operation(
        "CompleteMultipartUpload", multipart.complete, _WRITE
    ),
    ("DELETE", OBJECT, "uploadId"): Operation("AbortMultipartUpload", multipart.abort, _WRITE),
    **{(method, BUCKET, name): each for (method, name), each in settings.OPERATIONS.items()},
    ("PUT", BUCKET, "notification"): Operation(
        "PutBucketNotificationConfiguration", notifications.put_configuration, _ALTER
    ),
}
_COPIES = {
    "PutObject": Operation("CopyObject", writes.copy_object, _WRITE),
    "UploadPart": Operation("UploadPartCopy", multipart.copy_part, _WRITE),
}
_NOT_BUILT = (
    *("abac", "annotation", "default-storage-class", "legal-hold", "metadataConfiguration"),
    *("metadataTable", "part", "renameObject", "restore", "retention", "select", "session"),
    "events",  # MinIO's ListenBucketNotification.
)
SUBRESOURCES = frozenset(name for _, _, name in ROUTES if name).union(_NOT_BUILT)
OPERATIONS = {
    each.name: each
    for each in (
        HEALTH,
        PREFLIGHT,
        LIST_BUCKETS,
        *ROUTES.values(),
        *_COPIES.values(),
        *control.OPERATIONS.values(),
    )
}


def route(
    method: str, bucket: str, key: str, query: Mapping[str, str], headers: Mapping[str, str]
) -> Operation:
    if method == "OPTIONS":
        return PREFLIGHT
    if method == "GET" and not (bucket or key or "events" in query):
        return LIST_BUCKETS
    # A write to a subresource that AWS adds later must not overwrite or delete the object.
    is_read = method in ("GET", "HEAD")
    names = [name for name in query if name in SUBRESOURCES or not (is_read or query[name])]
    names = [name for name in names if not name.lower().startswith(("x-amz-", "content-"))]
    level = OBJECT if key else BUCKET
    operation = ROUTES.get((method, level, "&".join(names))) if bucket else None
    if operation is None and names:
        raise not_built(f"{method} of the {level}'s '{shown('&'.join(names))}'")
    if operation is None or (operation.name == "PutObject" and "partNumber" in query):
        message = "The specified method is not allowed against this resource."
        raise S3Error("MethodNotAllowed", message, Method=method)
    return (
        _COPIES.get(operation.name, operation) if "x-amz-copy-source" in headers else operation
    )
