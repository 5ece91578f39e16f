"""Bucket configuration documents: those that Anel stores, and those it reports as unset."""

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import NamedTuple

import msgspec

from anel.doors.aws.s3 import cors, encryption, lifecycle, xml
from anel.doors.aws.s3.call import Call, Operation, empty
from anel.doors.aws.s3.errors import S3Error, invalid, malformed, not_built, unenforced
from anel.doors.aws.s3.metadata import tagging_of, tags_in
from anel.doors.aws.s3.public import access
from anel.doors.aws.shapes import Json
from anel.doors.kit.http import Response
from anel.doors.kit.objects.records import ENABLED, SUSPENDED, Bucket
from anel.doors.kit.objects.store import ObjectStore
from anel.security.permissions import Permission

BUCKET_TAGS_MAX = 50  # As at AWS.
# Terraform waits until a bucket reports this header beside its lifecycle rules.
_TRANSITION_HEADER = "x-amz-transition-default-minimum-object-size"
_TRANSITION_SIZES = ("all_storage_classes_128K", "varies_by_storage_class")


class Setting(NamedTuple):
    """One kind of bucket configuration document, such as its CORS rules.

    Attributes:
        name: The name of its operations, without Get, Put or Delete.
        absent: What Get answers while it is not set: an error's code, or a document.
        check: Refuses a wrong document. A setting without one cannot be put.
        is_enforced: If not, it is only stored and reported.
    """

    name: str
    root: str
    absent: str | Json
    lists: Collection[str] = ()
    check: Callable[[Json], object] | None = None
    is_enforced: bool = True


def _series(kind: str) -> Setting:
    """Return a setting of which a bucket could have many, each with an id."""
    root = f"List{kind}ConfigurationsResult"
    return Setting(f"Bucket{kind}Configuration", root, {"IsTruncated": False})


def _check_versioning(document: Json) -> None:
    if document.get("MfaDelete") == "Enabled":
        raise not_built("MFA delete")
    if (
        document.get("Status") not in (ENABLED, SUSPENDED)
        or document.get("MfaDelete", "Disabled") != "Disabled"
        or not document.keys() <= {"Status", "MfaDelete"}
    ):
        raise malformed(f"it takes a Status, which is {ENABLED} or {SUSPENDED}")


_SETTINGS = {
    "cors": Setting(
        "BucketCors", "CORSConfiguration", "NoSuchCORSConfiguration", cors.LISTS, cors.check
    ),
    "lifecycle": Setting(
        "BucketLifecycleConfiguration",
        "LifecycleConfiguration",
        "NoSuchLifecycleConfiguration",
        lifecycle.LISTS,
        lifecycle.rules_in,
    ),
    "tagging": Setting(
        "BucketTagging",
        "Tagging",
        "NoSuchTagSet",
        ["Tag"],
        partial(tags_in, count_max=BUCKET_TAGS_MAX),
    ),
    "encryption": Setting(
        "BucketEncryption",
        "ServerSideEncryptionConfiguration",
        "ServerSideEncryptionConfigurationNotFoundError",
        ["Rule", "EncryptionType"],
        encryption.check_configuration,
        is_enforced=False,
    ),
    access.OWNERSHIP: Setting(
        "BucketOwnershipControls",
        "OwnershipControls",
        "OwnershipControlsNotFoundError",
        check=access.check_ownership,
    ),
    access.BLOCK: Setting(
        "PublicAccessBlock",
        "PublicAccessBlockConfiguration",
        "NoSuchPublicAccessBlockConfiguration",
        check=access.check_block,
    ),
    "accelerate": Setting("BucketAccelerateConfiguration", "AccelerateConfiguration", {}),
    "logging": Setting("BucketLogging", "BucketLoggingStatus", {}),
    "notification": Setting("BucketNotificationConfiguration", "NotificationConfiguration", {}),
    "object-lock": Setting(
        "ObjectLockConfiguration", "", "ObjectLockConfigurationNotFoundError"
    ),
    "replication": Setting("BucketReplication", "", "ReplicationConfigurationNotFoundError"),
    "requestPayment": Setting(
        "BucketRequestPayment", "RequestPaymentConfiguration", {"Payer": "BucketOwner"}
    ),
    "versioning": Setting(
        "BucketVersioning", "VersioningConfiguration", {}, check=_check_versioning
    ),
    "website": Setting("BucketWebsite", "", "NoSuchWebsiteConfiguration"),
    "analytics": _series("Analytics"),
    "intelligent-tiering": _series("IntelligentTiering"),
    "inventory": _series("Inventory"),
    "metrics": _series("Metrics"),
}


def encoded_tags(tags: Mapping[str, str]) -> bytes:
    return msgspec.json.encode(tagging_of(tags))


async def _get(kind: str, call: Call) -> Response:
    setting, bucket = _SETTINGS[kind], await call.bucket()
    stored = bucket.documents.get(kind)
    if kind == "versioning" and not bucket.versioning:
        stored = None  # A restored bucket may have the document without its effect.
    if stored is not None:
        document = msgspec.json.decode(stored)
        size = document.pop(_TRANSITION_HEADER, _TRANSITION_SIZES[0])
        headers = [(_TRANSITION_HEADER, size)] if kind == "lifecycle" else []
        return xml.response(setting.root, document, *headers)
    if isinstance(setting.absent, dict) and "id" not in call.query:
        return xml.response(setting.root, setting.absent)
    code = setting.absent if isinstance(setting.absent, str) else "NoSuchConfiguration"
    error = S3Error(code, f"The bucket has no such configuration: {kind}")
    error.status = 404
    raise error


async def _put(kind: str, call: Call) -> Response:
    setting = _SETTINGS[kind]
    if setting.check is None:
        raise not_built(f"Put{setting.name}")
    if not setting.is_enforced:
        call.caller.check_unenforced(f"Put{setting.name}", unenforced)
    document = await call.document(setting.root, setting.lists)
    if not document:
        raise malformed(f"{setting.root} is empty")
    if kind == "lifecycle":
        lifecycle.add_missing_filters(document)
    setting.check(document)
    if kind == "lifecycle":
        return await _put_lifecycle(call, document)
    if kind == "versioning":
        await call.revise(partial(set_versioning, call.store, document))
        return empty()
    await _store(call, kind, msgspec.json.encode(document))
    return empty(status=204 if kind == "tagging" else 200)


async def set_versioning(store: ObjectStore, document: Json, bucket: Bucket) -> None:
    # An unversioned bucket's stored rules may lack what their document says about versions.
    stored = None if bucket.versioning else bucket.documents.get("lifecycle")
    try:
        rules = lifecycle.rules_in(msgspec.json.decode(stored)) if stored else None
    except S3Error as error:
        raise invalid(
            f"The bucket's lifecycle configuration must be corrected first: {error.message}"
        ) from error
    await store.configure(
        bucket.name,
        "versioning",
        msgspec.json.encode(document),
        rules=rules,
        versioning=document["Status"],
        expected=None if bucket.versioning else bucket,
    )


async def _put_lifecycle(call: Call, document: Json) -> Response:
    for rule in document["Rule"]:
        rule["ID"] = rule.get("ID") or call.store.parts.draw(16).hex()
    stored = {"Rule": document["Rule"]}
    size = call.headers.get(_TRANSITION_HEADER, _TRANSITION_SIZES[0])
    if size not in _TRANSITION_SIZES:
        raise invalid(f"{_TRANSITION_HEADER} must be {' or '.join(_TRANSITION_SIZES)}")
    if size != _TRANSITION_SIZES[0]:
        stored[_TRANSITION_HEADER] = size
    await call.store.configure(
        call.bucket_name,
        "lifecycle",
        msgspec.json.encode(stored),
        rules=lifecycle.rules_in(stored),
    )
    return empty((_TRANSITION_HEADER, size))


async def _delete(kind: str, call: Call) -> Response:
    if kind == "versioning":
        raise S3Error("MethodNotAllowed", "Versioning can be suspended, but not removed.")
    await _store(call, kind, None)
    return empty(status=204)


async def _store(call: Call, kind: str, document: bytes | None) -> None:
    if kind in (access.BLOCK, access.OWNERSHIP):
        await access.configure(call, kind, document)
    else:
        rules = () if kind == "lifecycle" else None
        await call.store.configure(call.bucket_name, kind, document, rules=rules)


OPERATIONS = {
    (method, kind): Operation(method.title() + setting.name, partial(run, kind), permission)
    for kind, setting in _SETTINGS.items()
    for method, run, permission in (
        ("GET", _get, Permission.SELECT),
        ("PUT", _put, Permission.ALTER),
        ("DELETE", _delete, Permission.ALTER),
    )
    if method == "GET" or kind != "notification"
}
