"""The permission that each request needs; any logged-in role may view the ring's state.

/kv/..., /files/...          SELECT or MODIFY on the table of buckets, or of files' names
/files//BUCKET/HASH          SELECT on that bucket of S3, for an object that has a torrent
/lookup                      a permission on the table, so that an answer reveals no name
POST /seeds                  SELECT on files' names: a seed serves what it may read
POST /keyspaces              what the CQL statement needs: CREATE, ALTER, DROP
/functions...                a superuser, as errors and output may quote data; states are open
POST /roles                  a superuser who has logged in, even where logins are optional
everything else by POST      a superuser
"""

import msgspec

from anel.data.schema.schema import BUCKETS, BUCKETS_TABLE, FILES, REDIS
from anel.doors.http import functions
from anel.doors.http.buckets import endpoint as buckets
from anel.doors.http.endpoints import KeyspaceChange
from anel.doors.http.files import endpoint as files
from anel.doors.http.files.tracker import SEEDS
from anel.doors.http.hidden_names import may_know
from anel.doors.kit.http import Request
from anel.errors import NotAuthorised
from anel.files.rows import NAMES
from anel.security.permissions import DATA, Kind, Permission, keyspace_path, shown, table_path
from anel.security.roles import ANYONE, Principal

_READS = ("GET", "HEAD")
_DATA_PATHS = (SEEDS, "/data", "/object", "/query", "/requests", "/top", "/why")
_TABLES = {
    buckets.ROOT: table_path(BUCKETS, BUCKETS_TABLE),
    files.ROOT: table_path(FILES, NAMES),
}


def table_of(path: str) -> str | None:
    """Return the permission resource for a path under /kv/ or /files/, or else None."""
    if shared := files.SHARED_OBJECT.fullmatch(path):
        return Kind.S3_BUCKET.path(shared["bucket"])
    return next((table for root, table in _TABLES.items() if path.startswith(root)), None)


def is_for_data(path: str) -> bool:
    """Return whether a path shows or changes users' data, rather than the state of the ring."""
    is_of_functions = path.startswith(functions.LIST_PATH) and path != functions.STATES_PATH
    return is_of_functions or path in _DATA_PATHS or table_of(path) is not None


def refusal_of(who: Principal, request: Request) -> NotAuthorised | None:
    """Return the error for a request that the role may not make, or None if it may."""
    if (table := table_of(request.path)) is not None:
        is_read = request.method in _READS
        return _lacking(who, Permission.SELECT if is_read else Permission.MODIFY, table)
    if request.path == SEEDS:
        return _lacking(who, Permission.SELECT, _TABLES[files.ROOT])
    if request.path == "/lookup":
        return _refusal_of_lookup(who, request.query.get("table", [""])[-1])
    quotes_data = request.path.startswith(functions.LIST_PATH)
    if request.method in _READS and (not quotes_data or request.path == functions.STATES_PATH):
        return None
    if request.path == "/keyspaces":
        return _refusal_of_change(who, request.body)
    if who is ANYONE and request.path == "/roles":
        return NotAuthorised(
            "/roles requires a superuser's login; use `anel --user NAME`, or run `anel role` "
            "on a node's machine without --contact"
        )
    if who is ANYONE or who.is_superuser:
        return None
    return NotAuthorised(f"{request.path[:100]} requires a superuser, which {who.name} is not")


def _refusal_of_lookup(who: Principal, name: str) -> NotAuthorised | None:
    keyspace, _, table = name[:200].partition(".")
    if keyspace == REDIS or not name or may_know(who, keyspace, table):
        return None
    resource = table_path(keyspace, table) if table else keyspace_path(keyspace)
    return _lacking(who, Permission.SELECT, resource)


def _refusal_of_change(who: Principal, body: bytes) -> NotAuthorised | None:
    try:
        change = msgspec.json.decode(body, type=KeyspaceChange)
    except msgspec.MsgspecError, UnicodeDecodeError:
        return None  # The endpoint rejects the malformed body itself.
    if change.do == "create":
        return _lacking(who, Permission.CREATE, DATA)
    permission = Permission.ALTER if change.do == "alter" else Permission.DROP
    return _lacking(who, permission, keyspace_path(change.name))


def _lacking(who: Principal, permission: Permission, resource: str) -> NotAuthorised | None:
    if who.may(permission, resource):
        return None
    return NotAuthorised(f"{who.name} has no {permission} permission on {shown(resource)}")
