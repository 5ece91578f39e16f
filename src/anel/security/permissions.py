"""Permissions and resources. A resource is a path, and a grant covers all paths below it.

    data                  all keyspaces, but for the node's own
    data/shop             a keyspace; data/shop/* is all its tables without the keyspace itself
    data/shop/cart        a table; Redis's keys are those of data/redis/data
    roles, roles/ana      all roles, one role
    functions, mbean      CQL knows them; Anel has no such CQL objects to protect
    queue/orders          a name of some `Kind`, whether or not anything has that name
    queue*/orders-        all names of that kind with a prefix, which may be empty

A name counts as being below the table or keyspace that stores its kind, so a grant on that
table or keyspace covers all names of the kind.

Source: Apache Cassandra 5.0, `system_auth.role_permissions`;
docs/design/security.md#permissions-on-names.
"""

import re
from collections.abc import Iterable
from enum import StrEnum
from typing import NamedTuple

from anel.errors import InvalidRequest
from anel.limits import KAFKA_ID_BYTES_MAX

DATA = "data"
ROLES = "roles"
FUNCTIONS = "functions"
MBEANS = "mbean"
OWN_KEYSPACES = frozenset(
    {
        "anel_views",
        "system",
        "system_auth",
        "system_distributed",
        "system_schema",
        "system_traces",
        "system_views",
        "system_virtual_schema",
    }
)
"""The system keyspaces, which a grant on `data` does not cover."""


class Permission(StrEnum):
    """What a role may do with a resource. On disk and between nodes: never rename.

    The members are declared in the order in which listings show them.
    """

    CREATE = "CREATE"
    ALTER = "ALTER"
    DROP = "DROP"
    SELECT = "SELECT"
    MODIFY = "MODIFY"
    AUTHORIZE = "AUTHORIZE"
    DESCRIBE = "DESCRIBE"
    EXECUTE = "EXECUTE"
    UNMASK = "UNMASK"
    SELECT_MASKED = "SELECT_MASKED"
    DESCRIBE_CONFIGS = "DESCRIBE_CONFIGS"
    ALTER_CONFIGS = "ALTER_CONFIGS"
    ALL = "ALL"


ONLY_OF_ACLS = frozenset(
    {Permission.DESCRIBE_CONFIGS, Permission.ALTER_CONFIGS, Permission.ALL}
)
"""Permissions that CQL lacks. They are stored because Kafka lists ACLs as they were created."""


class Kind(StrEnum):
    """A kind of resource that has grants by name. On disk and between nodes: never rename."""

    QUEUE = "queue"
    SNS_TOPIC = "sns-topic"
    KAFKA_TOPIC = "kafka-topic"
    GROUP = "group"
    TRANSACTIONAL_ID = "transactional-id"
    FUNCTION = "function"
    S3_BUCKET = "s3-bucket"

    def path(self, name: str) -> str:
        """Return the resource path of the one object of this kind that has `name`."""
        return f"{self}/{name}"

    def prefix_path(self, prefix: str = "") -> str:
        """Return the resource path of all objects of this kind whose names have `prefix`."""
        return f"{self}*/{prefix}"


class Pattern(NamedTuple):
    """A name or a prefix of names, parsed from a resource's path."""

    kind: Kind
    name: str
    is_prefix: bool

    @property
    def path(self) -> str:
        return (self.kind.prefix_path if self.is_prefix else self.kind.path)(self.name)

    def covers(self, name: str) -> bool:
        return name.startswith(self.name) if self.is_prefix else name == self.name

    def check(self) -> None:
        """Raise `InvalidRequest` if no resource of this kind can have such a name."""
        rules = _KINDS[self.kind]
        if not rules.names.fullmatch(self.name) or not (self.name or self.is_prefix):
            raise InvalidRequest(f"no {rules.label} can have the name {self.name[:100]!r}")
        if len(self.name.encode(errors="surrogatepass")) > rules.name_bytes_max:
            raise InvalidRequest(
                f"the name of a {rules.label} has at most {rules.name_bytes_max} bytes"
            )


class _Rules(NamedTuple):
    """The valid names and permissions of one `Kind` of resource.

    `parent` is the path of the table or keyspace that stores its objects.
    """

    label: str
    parent: str
    permissions: set[Permission]
    names: re.Pattern[str]
    name_bytes_max: int


_P = Permission
_OF_TABLE = {_P.ALTER, _P.DROP, _P.SELECT, _P.MODIFY, _P.AUTHORIZE, _P.UNMASK, _P.SELECT_MASKED}
_OF_ROLE = {_P.ALTER, _P.DROP, _P.AUTHORIZE}
_OF_FUNCTIONS = {_P.CREATE, _P.ALTER, _P.DROP, _P.AUTHORIZE, _P.EXECUTE}
_OF_MBEANS = {_P.SELECT, _P.MODIFY, _P.AUTHORIZE, _P.DESCRIBE, _P.EXECUTE}
_OF_AWS = {_P.CREATE, _P.ALTER, _P.DROP, _P.SELECT, _P.MODIFY}
_OF_QUEUE = _OF_AWS | {_P.DESCRIBE}  # DESCRIBE shows metrics, but no messages.
_OF_BUCKET = _OF_AWS | {_P.AUTHORIZE}  # AUTHORIZE makes objects public.
_OF_ACLS = {_P.AUTHORIZE, _P.DESCRIBE}
_OF_TOPIC = _OF_AWS | _OF_ACLS | {_P.DESCRIBE_CONFIGS, _P.ALTER_CONFIGS}
_OF_GROUP = _OF_ACLS | {_P.SELECT, _P.DROP}
_OF_PRODUCER = _OF_ACLS | {_P.MODIFY}
_PLAIN, _ANY = re.compile(r"[A-Za-z0-9._-]*+"), re.compile(r"[^\ud800-\udfff]*+")
_KAFKA = "data/anel_kafka"
_KINDS = {
    Kind.QUEUE: _Rules("queue", "data/anel_aws/queues", _OF_QUEUE, _PLAIN, 80),
    Kind.SNS_TOPIC: _Rules("SNS topic", "data/anel_aws/topics", _OF_AWS, _PLAIN, 256),
    Kind.FUNCTION: _Rules("function", "data/anel_aws", {_P.DESCRIBE, _P.EXECUTE}, _PLAIN, 64),
    Kind.S3_BUCKET: _Rules("S3 bucket", "data/anel_s3", _OF_BUCKET, _PLAIN, 63),
    Kind.KAFKA_TOPIC: _Rules("Kafka topic", _KAFKA, _OF_TOPIC, _PLAIN, 249),
    Kind.GROUP: _Rules("group", _KAFKA, _OF_GROUP, _ANY, KAFKA_ID_BYTES_MAX),
    Kind.TRANSACTIONAL_ID: _Rules(
        "transactional id", _KAFKA, _OF_PRODUCER, _ANY, KAFKA_ID_BYTES_MAX
    ),
}
_ROOTS = {kind + mark: (kind, bool(mark)) for kind in Kind for mark in ("", "*")}
_INCLUDED_IN = {
    _P.DESCRIBE: _P.SELECT,
    _P.DESCRIBE_CONFIGS: _P.SELECT,
    _P.ALTER_CONFIGS: _P.ALTER,
}


def keyspace_path(keyspace: str) -> str:
    return f"{DATA}/{keyspace}"


def tables_path(keyspace: str) -> str:
    """Return the resource of all tables of a keyspace."""
    return f"{DATA}/{keyspace}/*"


def table_path(keyspace: str, table: str) -> str:
    return f"{DATA}/{keyspace}/{table}"


def role_path(name: str) -> str:
    return f"{ROLES}/{name}"


def resource_named(text: str) -> str:
    """Return the path of a resource as people write it: `shop.cart`, `queue:orders-*`.

    Raises:
        InvalidRequest: It names an unknown kind.
    """
    if text in {"all", "roles"}:
        return DATA if text == "all" else ROLES
    if text.startswith("role:"):
        return role_path(text.removeprefix("role:"))
    kind, colon, name = text.partition(":")
    if colon:
        if kind not in list(Kind):
            raise InvalidRequest(f"unknown kind {kind!r}; use {', '.join(Kind)} or role")
        return Pattern(Kind(kind), name.removesuffix("*"), name.endswith("*")).path
    return f"{DATA}/{text.replace('.', '/', 1)}"


def written(resource: str) -> str:
    """Return the text for which `resource_named` gives this path."""
    if pattern := pattern_of(resource):
        return f"{pattern.kind}:{pattern.name}{'*' * pattern.is_prefix}"
    root, _, rest = resource.partition("/")
    if root == ROLES:
        return f"role:{rest}" if rest else "roles"
    return rest.replace("/", ".", 1) or "all"


def permissions_named(names: list[str], resource: str) -> list[Permission]:
    """Return the permissions with these names; ALL stands for all that apply to the resource.

    Raises:
        InvalidRequest: One of them does not apply to it.
    """
    there_are = applicable(resource)
    if names == ["ALL"]:
        return there_are
    wrong = [each for each in names if each not in there_are]
    if wrong or not names:
        raise InvalidRequest(
            f"{', '.join(wrong) or 'nothing'} cannot be granted on {shown(resource)}; "
            f"accepted: {', '.join(there_are)}, ALL"
        )
    return [each for each in there_are if each in names]


def pattern_of(resource: str) -> Pattern | None:
    """Parse a resource as a name or prefix; return None if it is not of a `Kind`."""
    root, _, name = resource.partition("/")
    if root not in _ROOTS:
        return None
    kind, is_prefix = _ROOTS[root]
    return Pattern(kind, name, is_prefix)


def covering(resource: str, prefix_lengths: Iterable[int] = (0,)) -> tuple[str, ...]:
    """Return the resources whose grants cover this one: itself first, the widest last.

    Args:
        prefix_lengths: The lengths of the name's prefixes to include, the longest first.
    """
    root, _, rest = resource.partition("/")
    if root in _ROOTS:
        kind, _ = _ROOTS[root]
        prefixes = [kind.prefix_path(rest[:n]) for n in prefix_lengths if n <= len(rest)]
        return (resource, *prefixes, *covering(_KINDS[kind].parent))
    if not rest:
        return (resource,)
    if root != DATA:  # A role's name may have slashes.
        return (resource, root)
    keyspace, _, table = rest.partition("/")
    paths = [keyspace_path(keyspace)]
    if table:
        paths.insert(0, tables_path(keyspace))
        if table != "*":
            paths.insert(0, resource)
    if keyspace not in OWN_KEYSPACES:
        paths.append(DATA)
    return tuple(paths)


def sufficient(permission: Permission, resource: str) -> tuple[Permission, ...]:
    """Return the permissions any one of which grants `permission` on a resource."""
    if permission is _P.AUTHORIZE or resource.partition("/")[0] not in _ROOTS:
        return (permission,)
    return (permission, _INCLUDED_IN.get(permission, permission), _P.ALL)


def parts_of_all(resource: str) -> list[Permission]:
    """Return the permissions that Kafka's operation ALL implies on a resource."""
    return [each for each in applicable(resource) if each is not _P.AUTHORIZE]


def applicable(resource: str) -> list[Permission]:
    """Return the permissions that apply to a resource, in order."""
    root, _, rest = resource.partition("/")
    if pattern := pattern_of(resource):
        found = _KINDS[pattern.kind].permissions
    elif root == ROLES:
        found = _OF_ROLE if rest else _OF_ROLE | {_P.CREATE, _P.DESCRIBE}
    elif root == FUNCTIONS:
        found = _OF_FUNCTIONS
    elif root == MBEANS:
        found = _OF_MBEANS
    elif "/" in rest and not rest.endswith("/*"):
        found = _OF_TABLE
    else:
        found = _OF_TABLE | {_P.CREATE}
    return [each for each in Permission if each in found]


def shown(resource: str) -> str:
    """Format a resource as CQL shows it: <table shop.cart>."""
    if pattern := pattern_of(resource):
        label, name = _KINDS[pattern.kind].label, pattern.name[:KAFKA_ID_BYTES_MAX]
        if not pattern.is_prefix:
            return f"<{label} {name}>"
        return f"<{label}s with the prefix {name}>" if name else f"<all {label}s>"
    root, _, rest = resource.partition("/")
    if not rest:
        return f"<all {'keyspaces' if root == DATA else 'mbeans' if root == MBEANS else root}>"
    if root != DATA:
        return f"<{root.rstrip('s')} {rest}>"
    keyspace, _, table = rest.partition("/")
    if not table:
        return f"<keyspace {keyspace}>"
    return f"<all tables in {keyspace}>" if table == "*" else f"<table {keyspace}.{table}>"
