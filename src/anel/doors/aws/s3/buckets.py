"""Creates, lists and deletes buckets."""

import re

import msgspec

from anel.doors.aws.errors import shown
from anel.doors.aws.s3 import xml
from anel.doors.aws.s3.call import OWNER, Call, empty
from anel.doors.aws.s3.errors import S3Error, invalid, not_built
from anel.doors.aws.s3.metadata import tags_among
from anel.doors.aws.s3.public import access, acls
from anel.doors.aws.s3.public.policy import ARN
from anel.doors.aws.s3.settings import BUCKET_TAGS_MAX, encoded_tags
from anel.doors.aws.shapes import Json
from anel.doors.kit.http import Response
from anel.doors.kit.objects.records import ACL, BUCKET_NAME, Bucket, ObjectError
from anel.security.permissions import Kind, Permission

_FIRST_REGION = "us-east-1"  # It has no location constraint.
_BUCKETS_PER_PAGE = 10_000  # As at AWS.


async def create_bucket(call: Call) -> Response:
    name = call.bucket_name
    if not BUCKET_NAME.fullmatch(name):
        raise S3Error(
            "InvalidBucketName",
            "The specified bucket is not valid: use 3 to 63 lower-case letters, digits, dots and "
            "hyphens",
        )
    if call.headers.get("x-amz-bucket-object-lock-enabled", "").lower() == "true":
        raise not_built("Object lock")
    if call.headers.get("x-amz-bucket-namespace", "global") != "global":
        raise not_built("A bucket namespace other than global")
    configuration = await call.document("CreateBucketConfiguration", ["Tag"])
    if configuration.keys() & {"Bucket", "Location"}:
        raise not_built("A directory bucket")
    region = xml.text(configuration, "LocationConstraint", "") or call.caller.region
    if not re.fullmatch("[A-Za-z0-9-]{1,64}", region):
        raise S3Error("InvalidLocationConstraint", f"Invalid location '{shown(region)}'")
    documents, is_public = _first_documents(call, configuration), acls.asks_for_public(call)
    if is_public:
        access.require_right_to_publish(call)
        access.check_allowed(Bucket(name, 0, documents=documents), ACL)
    try:
        await _create(call, region, documents, is_public=is_public)
    except ObjectError as error:
        if error.reason != "NoSuchBucket":  # Otherwise a deletion has followed the creation.
            raise
    return empty(("Location", f"/{name}"), ("x-amz-bucket-arn", _arn(name)))


async def _create(
    call: Call, region: str, documents: dict[str, bytes], *, is_public: bool
) -> None:
    name = call.bucket_name
    creator = await call.store.ring.creator_id(call.caller.principal, call.caller.origin)
    try:
        await call.store.create_bucket(name, region, documents, creator=creator)
    except ObjectError as error:
        # In its first region, S3 lets the owner create a bucket again, and resets its ACL.
        if error.reason != "BucketAlreadyOwnedByYou" or region != _FIRST_REGION:
            raise
        present = (await call.bucket()).documents
        if not documents.items() <= present.items():  # These would silently be ignored.
            raise
        if ACL in present and not is_public:
            await acls.set_bucket_acl(await call.permitted(Permission.ALTER), is_public=False)
    if is_public:
        await acls.set_bucket_acl(call, is_public=True)


def _first_documents(call: Call, configuration: Json) -> dict[str, bytes]:
    documents = {}
    if tags := tags_among(xml.members(configuration.get("Tags", "")), BUCKET_TAGS_MAX):
        documents["tagging"] = encoded_tags(tags)
    if ownership := call.headers.get("x-amz-object-ownership"):
        controls = {"Rule": {"ObjectOwnership": ownership}}
        access.check_ownership(controls)
        documents[access.OWNERSHIP] = msgspec.json.encode(controls)
    return documents


async def head_bucket(call: Call) -> Response:
    bucket = await call.bucket_if(lambda public: public.may_list(""))
    return empty(
        ("x-amz-bucket-region", _region(bucket)), ("x-amz-bucket-arn", _arn(bucket.name))
    )


async def delete_bucket(call: Call) -> Response:
    await call.store.delete_bucket(call.bucket_name)
    return empty(status=204)


async def get_location(call: Call) -> Response:
    region = _region(await call.bucket_if(lambda public: public.shows_location))
    return xml.response("LocationConstraint", "" if region == _FIRST_REGION else region)


async def list_buckets(call: Call) -> Response:
    query, principal = call.query, call.caller.principal
    limit = call.number("max-buckets", 0) or _BUCKETS_PER_PAGE
    after = query.get("continuation-token", "")
    if after and not BUCKET_NAME.fullmatch(after):
        raise invalid("The continuation token provided is incorrect")
    found = [
        bucket
        for bucket in await call.store.list_buckets()
        if bucket.name > after
        and bucket.name.startswith(query.get("prefix", ""))
        and query.get("bucket-region") in (None, _region(bucket))
        and principal.may(Permission.SELECT, Kind.S3_BUCKET.path(bucket.name))
    ]
    entries = [
        {
            "Name": bucket.name,
            "CreationDate": xml.timestamp(bucket.created_ms),
            "BucketRegion": _region(bucket),
            "BucketArn": _arn(bucket.name),
        }
        for bucket in found[:limit]
    ]
    result = {
        "Owner": OWNER,
        "Buckets": {"Bucket": entries},
        "Prefix": query.get("prefix"),
        "ContinuationToken": found[limit - 1].name if len(found) > limit else None,
    }
    return xml.response("ListAllMyBucketsResult", result)


def _region(bucket: Bucket) -> str:
    return bucket.region or _FIRST_REGION


def _arn(name: str) -> str:
    return ARN + name
