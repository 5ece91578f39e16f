"""The size limits of Redis databases and buckets, which are options of their tables in the schema.

A limit belongs to a name, and so outlasts the deletion of its bucket. One that was removed has the
size 0, which keeps a declaration or a restore from bringing it back.

Source: CORRECTNESS 34.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

from msgspec.structs import replace

from anel.data.schema.keyspace import LIMIT_OPTIONS, Table
from anel.data.schema.schema import REDIS, REDIS_TABLE, S3, Schema
from anel.data.schema.schema_state import OptionValue, Stamp
from anel.errors import ConfigurationError, InvalidRequest
from anel.limits import SIZE_LIMITS_MAX
from anel.printable import printable, size_in

# Each is followed by a name. On disk: never change.
_SIZE, _POLICY = f"{LIMIT_OPTIONS}size:", f"{LIMIT_OPTIONS}policy:"
_DATABASES = [str(number) for number in range(16)]


class Limitable(StrEnum):
    """A kind of thing that can have a size limit."""

    DATABASE = "database"
    BUCKET = "bucket"

    @property
    def table(self) -> tuple[str, str]:
        """The keyspace and the name of the table that holds all things of this kind."""
        return (REDIS, REDIS_TABLE) if self is Limitable.DATABASE else (S3, "objects")


class Policy(StrEnum):
    """Which keys a Redis database evicts at its limit. On disk: never rename."""

    NO_EVICTION = "noeviction"
    ALL_KEYS = "allkeys-lru"
    VOLATILE = "volatile-lru"


class Limit(NamedTuple):
    """The settings of one database or bucket; the size 0 stands for no limit."""

    size_bytes: int = 0
    policy: Policy = Policy.NO_EVICTION


class LimitChange(NamedTuple):
    """A request to set a limit; None leaves a setting as it is.

    Attributes:
        name: A bucket's name, or a database's number.
        is_first: Do nothing if the name has ever had a limit.
    """

    kind: Limitable
    name: str
    size_bytes: int | None = None
    policy: Policy | None = None
    is_first: bool = False

    def check(self) -> None:
        """Raise InvalidRequest if no ring could have this limit."""
        if self.kind is Limitable.DATABASE and self.name not in _DATABASES:
            raise InvalidRequest(f"invalid database '{printable(self.name[:64])}': use 0 to 15")
        if self.kind is Limitable.BUCKET and self.policy not in (None, Policy.NO_EVICTION):
            raise InvalidRequest(
                "only a Redis database can evict; use a bucket's lifecycle rules"
            )
        if not 0 <= (self.size_bytes or 0) < 1 << 63:
            raise InvalidRequest(f"invalid size {self.size_bytes}: use 0 to 2^63 - 1 bytes")

    def apply(self, schema: Schema, stamp: Stamp) -> Schema:
        table = schema.table(*self.kind.table)
        assert table is not None
        if self.is_first and was_ever_limited(table, self.name):
            return schema
        limits, present = limits_of(table), limit_of(table, self.name)
        if self.size_bytes and self.name not in limits and len(limits) >= SIZE_LIMITS_MAX:
            raise InvalidRequest(
                f"at most {SIZE_LIMITS_MAX} {self.kind}s can have a size limit"
            )
        options: dict[str, OptionValue] = {}
        if self.size_bytes not in (None, present.size_bytes):
            options[_SIZE + self.name] = self.size_bytes or 0
        if self.policy is not None and self.policy is not present.policy:
            options[_POLICY + self.name] = self.policy.value
        if not options:
            return schema
        return schema.set_options(table.keyspace, table.name, options, stamp)


def declared_change(
    kind: Limitable, name: str, limit: int | str, policy: str = Policy.NO_EVICTION
) -> LimitChange:
    """Return the change for a declared limit; raise ConfigurationError if it is invalid."""
    place = f"declare.{kind}.{name}"
    if (size_bytes := size_in(str(limit))) is None:
        raise ConfigurationError(
            f'{place}.limit is {limit!r}; accepted: bytes, or such as "2GiB"'
        )
    if policy not in list(Policy):
        raise ConfigurationError(f"{place}.policy is {policy!r}; accepted: {', '.join(Policy)}")
    change = LimitChange(kind, name, size_bytes, Policy(policy), is_first=True)
    try:
        change.check()
    except InvalidRequest as error:
        raise ConfigurationError(f"{place}: {error.text}") from error
    return change


def limit_of(table: Table, name: str) -> Limit:
    size_bytes = table.limits.get(_SIZE + name, 0)
    assert isinstance(size_bytes, int)
    return Limit(size_bytes, Policy(str(table.limits.get(_POLICY + name, Policy.NO_EVICTION))))


def limits_of(table: Table) -> dict[str, Limit]:
    """Return the limits that are in force, by name."""
    sizes = (
        (option, size) for option, size in table.limits.items() if option.startswith(_SIZE)
    )
    names = [option.removeprefix(_SIZE) for option, size in sizes if size]
    return {name: limit_of(table, name) for name in names}


def was_ever_limited(table: Table, name: str) -> bool:
    return _SIZE + name in table.limits


def with_only(schema: Schema, kind: Limitable, names: Mapping[str, str]) -> Schema:
    """Return a schema in which, of one kind, only some names keep their limits, under new names."""
    keyspace, name = kind.table
    if schema.table(keyspace, name) is None:
        return schema
    state = schema.states[keyspace]
    options = state.tables[name].options
    kept = {key: it for key, it in options.items() if not key.startswith(LIMIT_OPTIONS)} | {
        start + new: options[start + old]
        for old, new in names.items()
        for start in (_SIZE, _POLICY)
        if start + old in options
    }
    tables = {**state.tables, name: replace(state.tables[name], options=kept)}
    return Schema(
        {**schema.states, keyspace: replace(state, tables=tables)}, schema.created_until
    )
