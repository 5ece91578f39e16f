"""The S3 API: checks the caller's rights, the names and the headers, and runs the operation."""

from anel.doors.aws.errors import shown
from anel.doors.aws.health import HEALTH
from anel.doors.aws.s3 import encryption
from anel.doors.aws.s3.call import Call, Operation, check_names, check_version
from anel.doors.aws.s3.control import ACCOUNT_HEADER
from anel.doors.aws.s3.errors import S3Error, invalid, not_built, of_store, unenforced
from anel.doors.aws.s3.routes import CREATE_BUCKET, LIST_BUCKETS, OPERATIONS, PREFLIGHT
from anel.doors.aws.service import Caller
from anel.doors.aws.shapes import Json
from anel.doors.kit.objects.records import BUCKET_NAME, NULL, MarkerError, ObjectError
from anel.doors.kit.objects.store import ObjectStore
from anel.security.permissions import Kind, Permission
from anel.security.roles import NOBODY

_EXPECTED_OWNERS = (
    *("x-amz-expected-bucket-owner", "x-amz-source-expected-bucket-owner"),
    ACCOUNT_HEADER,
)
_NOT_BUILT = (  # Prefixes of headers.
    *("x-amz-grant-", "x-amz-object-lock-", "x-amz-write-offset-bytes", "x-amz-if-match-"),
    *("x-amz-mfa", f"{encryption.HEADER}-customer-"),
    "x-amz-copy-source-server-side-encryption-",
)
# These answer 405 on a delete marker, even if the request does not name it.
_NOT_ON_MARKERS = (
    "PutObjectAcl",
    "GetObjectTagging",
    "PutObjectTagging",
    "DeleteObjectTagging",
)
_ON_VERSIONS = (
    *("GetObject", "HeadObject", "DeleteObject", "GetObjectAttributes", "GetObjectAcl"),
    *_NOT_ON_MARKERS,
)


class S3:
    """The S3 service: runs what `S3Exchange` has read, and returns {"Response": Response}."""

    namespace = ""

    def __init__(self, store: ObjectStore) -> None:
        self._store = store

    async def handle(self, operation: str, request: Json, caller: Caller) -> Json:
        known = OPERATIONS[operation]
        call = Call(
            self._store,
            caller,
            request["Path"],
            request["Bucket"],
            request["Key"],
            request["Query"],
            request["QueryLists"],
            request["Headers"],
            request["Payload"],
            request["RequestId"],
            is_from_local_page=request.get("IsFromLocalPage", False),
        )
        if known not in (PREFLIGHT, HEALTH):
            call = await _authorized(call, known)
            _check_headers(call)
            encryption.check_headers(call, known.name)
            if known not in (LIST_BUCKETS, CREATE_BUCKET):
                check_names(call.bucket_name, call.key)
            check_version(call.query.get("versionId", NULL))
            if call.version_id not in ("", NULL) and known.name not in _ON_VERSIONS:
                raise invalid(f"{known.name} does not accept a version id")
        try:
            return {"Response": await known.run(call)}
        except ObjectError as error:
            if call.is_outsider and not await _may_know_of(call, error):
                raise call.denied() from None
            if error.reason == "NoSuchKey" and known.name in _NOT_ON_MARKERS:
                await _refuse_marker(call)
            raise of_store(error) from None


async def _authorized(call: Call, known: Operation) -> Call:
    """Refuse a caller who lacks the permission, or confine them to what is public."""
    principal, resource = call.caller.principal, Kind.S3_BUCKET.path(call.bucket_name)
    permission = known.permission
    if permission is None:
        may_write = principal.may(Permission.MODIFY, resource)
        permission = Permission.MODIFY if may_write else Permission.SELECT
    if (
        known.serves_outsiders
        and not principal.may(permission, resource)
        and call.store.is_in_use
        and BUCKET_NAME.fullmatch(call.bucket_name)
    ):
        call.caller.on_access(resource)
        return call._replace(is_outsider=True)
    if principal is NOBODY:
        raise call.denied()
    if known is LIST_BUCKETS:
        call.caller.require_some(permission, Kind.S3_BUCKET)
        return call
    return await call.permitted(permission)


async def _refuse_marker(call: Call) -> None:
    """Answer 405 if a key is missing because of a delete marker, which no failed write tells."""
    try:
        await call.object()
    except MarkerError as error:
        raise of_store(MarkerError(error.marker, is_named=True)) from None
    except ObjectError as error:
        raise of_store(error) from None


async def _may_know_of(call: Call, error: ObjectError) -> bool:
    """Return whether an outsider learns of an error: only of a key that a listing would lack."""
    if call.is_from_local_page:
        return True  # Otherwise a wrong key would be blamed on CORS.
    if error.reason != "NoSuchKey":
        return False
    try:
        public = (await call.bucket()).public
    except ObjectError:
        return False
    return public is not None and public.may_list(call.key)


def _check_headers(call: Call) -> None:
    """Refuse headers that ask for something which would not be done."""
    account = call.caller.account
    for name, value in call.headers.items():
        if name.startswith(_NOT_BUILT):
            raise not_built(f"The header {shown(name)}")
        if name.startswith(encryption.HEADER) and value != "false":
            call.caller.check_unenforced("Server-side encryption", unenforced)
        if name in _EXPECTED_OWNERS and value not in ("", account):
            message = f"Access Denied: {name} is not {account}, which owns every bucket"
            raise S3Error("AccessDenied", message)
