"""Derives a bucket's public access from four of its documents, and decides who may change it.

The documents are its policy, its ACL, its public access block and its ownership controls. What
follows from them is stored in every shard, so that the program which reads an object also says
whether it is public.

To publish is to grant SELECT to everyone, so it takes AUTHORIZE and SELECT, as a grant does.

Source: CORRECTNESS 30, docs/design/s3.md#public-buckets.
"""

from contextlib import suppress

import msgspec
from msgspec.structs import replace

from anel.doors.aws.s3.call import Call
from anel.doors.aws.s3.errors import S3Error, malformed
from anel.doors.aws.s3.public.policy import UnenforcedError, grants_in
from anel.doors.aws.shapes import Json
from anel.doors.kit.objects.records import (
    ACL,
    OBJECT_ACLS,
    POLICY,
    PRIVATE,
    Bucket,
    PublicAccess,
)
from anel.security.permissions import Permission

# The kinds of documents that can keep something from being public. On disk: never change.
BLOCK, OWNERSHIP = "publicAccessBlock", "ownershipControls"
# The content of ACL and OBJECT_ACLS; a private bucket has neither.
PUBLIC_READ = b"public-read"
_WITHOUT_ACLS = "BucketOwnerEnforced"
_OWNERSHIPS = (_WITHOUT_ACLS, "BucketOwnerPreferred", "ObjectWriter")
_BLOCKS = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")


def check_block(configuration: Json) -> None:
    for name in configuration:
        if name not in _BLOCKS or _flag(configuration, name) not in ("true", "false"):
            raise malformed(f"it takes true or false for {', '.join(_BLOCKS)}")


def check_ownership(controls: Json) -> None:
    if controls not in ({"Rule": {"ObjectOwnership": each}} for each in _OWNERSHIPS):
        raise malformed(
            f"it takes one Rule, with the ObjectOwnership {' or '.join(_OWNERSHIPS)}"
        )


def require_right_to_publish(call: Call) -> None:
    """To make something public is to grant SELECT to everyone, and needs the same rights."""
    call.require(Permission.AUTHORIZE, call.bucket_name)
    call.require(Permission.SELECT, call.bucket_name)


def check_allowed(bucket: Bucket, kind: str) -> None:
    """Refuse a public POLICY or ACL that the bucket's other settings forbid."""
    if kind == ACL and _has_no_acls(bucket):
        raise S3Error("AccessControlListNotSupported", "The bucket does not allow ACLs")
    block = "BlockPublicAcls" if kind == ACL else "BlockPublicPolicy"
    if _blocks(bucket, block):
        raise S3Error("AccessDenied", f"Access Denied: the bucket has the setting {block}")


async def configure(
    call: Call, kind: str, document: bytes | None, *, publishes: bool = False
) -> None:
    """Set or delete one of the four documents; `publishes` says that it grants something."""
    if publishes:
        require_right_to_publish(call)

    async def change(bucket: Bucket) -> None:
        public = None
        if publishes:
            check_allowed(bucket, kind)
        if publishes or bucket.public is not None:
            public = public_access(bucket, kind, document)
            if public.exceeds(bucket.public or PRIVATE):  # Lifting a block publishes too.
                require_right_to_publish(call)
        await call.store.configure(bucket.name, kind, document, public=public, expected=bucket)

    await call.revise(change)


async def prepare_public_object(call: Call) -> None:
    """Refuse an object's public ACL, or see to it that the bucket's shards will honour it."""
    require_right_to_publish(call)

    async def change(bucket: Bucket) -> None:
        check_allowed(bucket, ACL)
        if OBJECT_ACLS not in bucket.documents:
            public = public_access(bucket, OBJECT_ACLS, PUBLIC_READ)
            await call.store.configure(
                bucket.name, OBJECT_ACLS, PUBLIC_READ, public=public, expected=bucket
            )

    await call.revise(change)


def policy_grants(bucket: Bucket) -> PublicAccess:
    """Return what the bucket's policy allows everyone, whether or not that is blocked."""
    if document := bucket.documents.get(POLICY):
        with suppress(UnenforcedError, S3Error):
            return grants_in(document, bucket.name)
    return PRIVATE


def public_access(former: Bucket, kind: str, document: bytes | None) -> PublicAccess:
    """Return what is public once a document has changed."""
    bucket = replace(former, documents=former.documents | {kind: document or b""})
    public = PRIVATE if _blocks(bucket, "RestrictPublicBuckets") else policy_grants(bucket)
    if _blocks(bucket, "IgnorePublicAcls") or _has_no_acls(bucket):
        return public
    if bucket.documents.get(ACL) == PUBLIC_READ:  # As at AWS, it does not open the objects.
        public = replace(public, listings=("*",))
    return replace(public, honours_acls=OBJECT_ACLS in bucket.documents)


def _blocks(bucket: Bucket, name: str) -> bool:
    return _flag(_document(bucket, BLOCK), name) == "true"


def _has_no_acls(bucket: Bucket) -> bool:
    return _document(bucket, OWNERSHIP).get("Rule") == {"ObjectOwnership": _WITHOUT_ACLS}


def _flag(configuration: Json, name: str) -> str:
    return str(configuration.get(name, "")).strip().lower()


def _document(bucket: Bucket, kind: str) -> Json:
    document: Json = msgspec.json.decode(bucket.documents.get(kind) or b"{}")
    return document
