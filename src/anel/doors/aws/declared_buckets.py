"""Turns a declared bucket into S3's documents, creates it with them, and compares it with them.

A setting that the declaration omits is left to the bucket's clients. The exception is a document
that an earlier declaration wrote, which is known by its id: to delete the line `public = true`
must not leave a bucket public without a word.
"""

from collections.abc import Iterable, Iterator
from functools import partial

import msgspec
from msgspec.structs import replace

from anel.config.checks import check_origins
from anel.config.declaration import DeclaredBucket, DeclaredCorsRule
from anel.doors.aws.door import AwsDoor
from anel.doors.aws.s3 import cors, lifecycle
from anel.doors.aws.s3.errors import S3Error
from anel.doors.aws.s3.public import access
from anel.doors.aws.s3.public.policy import ARN, UnenforcedError, grants_in
from anel.doors.aws.s3.settings import set_versioning
from anel.doors.aws.shapes import Json
from anel.doors.kit.door import Difference
from anel.doors.kit.objects.records import (
    ACL,
    ENABLED,
    POLICY,
    PRIVATE,
    SUSPENDED,
    Bucket,
    ObjectError,
    Rule,
)
from anel.doors.kit.objects.store import ObjectStore
from anel.errors import ConfigurationError, InvalidRequest
from anel.limits import S3_POLICY_BYTES_MAX

_ID = "anel-declared"  # On disk: never change.
_CORS, _LIFECYCLE, _VERSIONING = "cors", "lifecycle", "versioning"


class WantedBucket:
    """The flows of one bucket's `Wanted`.

    Raises:
        ConfigurationError: S3 would refuse one of its documents.
    """

    def __init__(self, name: str, region: str, declared: DeclaredBucket) -> None:
        self._name, self._region, self._declared = name, region, declared
        self._cors = _with_ids(_cors_rules(name, declared.cors or []))
        expiry = _with_ids(_lifecycle_rules(declared))
        documents = {
            POLICY: declared.public and _policy(name, declared.public),
            _CORS: self._cors and {"CORSRule": self._cors},
            _LIFECYCLE: expiry and {"Rule": expiry},
            _VERSIONING: declared.versioning and {"Status": ENABLED},
        }
        self._documents = {
            kind: msgspec.json.encode(it) for kind, it in documents.items() if it
        }
        policy, place = self._documents.get(POLICY, b""), f"the declared bucket {name}"
        if len(policy) > S3_POLICY_BYTES_MAX:
            raise ConfigurationError(f"{place} has more public prefixes than fit in a policy")
        try:
            self._public = grants_in(policy, name) if policy else None
            self._rules = lifecycle.rules_in({"Rule": expiry}) if expiry else ()
            if self._cors:
                cors.check({"CORSRule": self._cors})
        except S3Error as error:
            raise ConfigurationError(f"{place}: {error.message}") from error
        except UnenforcedError as error:
            raise ConfigurationError(
                f"{place}: public takes prefixes, but has {error}"
            ) from error

    async def create(self, door: AwsDoor) -> bool:
        store, created = door.objects, None
        bucket = await self._find(store)  # Cheaper than a transaction that fails.
        if bucket is None:
            try:
                bucket = created = await store.create_bucket(
                    self._name,
                    self._region,
                    self._documents,
                    public=self._public,
                    versioning=ENABLED if self._declared.versioning else "",
                )
            except ObjectError as error:
                if error.reason != "BucketAlreadyOwnedByYou":
                    raise
                bucket = await store.get_bucket(self._name)
        # Only a change of the rules schedules their work. Any node takes this step after a crash.
        document = self._documents.get(_LIFECYCLE)
        if document and bucket.documents.get(_LIFECYCLE) == document and not bucket.rules:
            await store.configure(
                self._name, _LIFECYCLE, document, rules=self._rules, expected=bucket
            )
        return created is not None

    async def _find(self, store: ObjectStore) -> Bucket | None:
        try:
            return await store.get_bucket(self._name)
        except ObjectError as error:
            if error.reason != "NoSuchBucket":
                raise
            return None

    async def compare(self, door: AwsDoor) -> list[Difference] | None:
        if (bucket := await self._find(door.objects)) is None:
            return None
        found = [
            Difference(text, partial(self._apply, door.objects, kind))
            for kind, text in self._differences(bucket)
        ]
        public = bucket.public or PRIVATE
        opens_objects = public.honours_acls and self._declared.public is not True
        if self._declared.public is not None and (
            opens_objects or (ACL in bucket.documents and public.listings)
        ):
            found.append(self._needs_block("it honours public ACLs", "IgnorePublicAcls=true"))
        is_blocked = bucket.public and access.policy_grants(bucket).keys and not public.keys
        if self._declared.public and is_blocked:
            block = "IgnorePublicAcls=true,RestrictPublicBuckets=false"
            found.append(self._needs_block("its public policy is blocked", block))
        return found

    def _needs_block(self, text: str, settings: str) -> Difference:
        block = f"--public-access-block-configuration {settings}"
        command = f"aws s3api put-public-access-block --bucket {self._name} {block} --endpoint-url URL"
        return Difference(text, f"run `{command}`")

    def _differences(self, bucket: Bucket) -> Iterator[tuple[str, str]]:
        """Yield the kind of each document whose effect differs, and what the bucket has instead."""

        def is_declared(kind: str, *settings: object) -> bool:
            was_declared = f'"{_ID}'.encode() in bucket.documents.get(kind, b"")
            return was_declared or any(each is not None for each in settings)

        declared = self._declared
        # Versions come first, so that they protect the objects from a new lifecycle rule.
        if declared.versioning not in (None, bucket.versioning == ENABLED):
            yield _VERSIONING, f"it keeps {'no ' if declared.versioning else ''}versions"
        public = access.policy_grants(bucket) if bucket.public else PRIVATE
        is_same = {*public.keys} == {*(self._public or PRIVATE).keys} and not public.listings
        if is_declared(POLICY, declared.public) and not is_same:
            shown = " and ".join(public.described())
            yield POLICY, f"everyone may read {shown}" if shown else "it is private"
        is_same = _effects(bucket.rules) == _effects(self._rules)
        if (
            is_declared(_LIFECYCLE, declared.expire_days, declared.expire_versions_days)
            and not is_same
        ):
            danger = " (the declared ones would also delete existing objects)" * bool(
                self._rules
            )
            yield (
                _LIFECYCLE,
                f"it has {'other' if bucket.rules else 'no'} lifecycle rules{danger}",
            )
        rules = _with_ids(cors.rules_of(bucket))
        if is_declared(_CORS, declared.cors) and rules != self._cors:
            yield _CORS, f"it has {'other' if rules else 'no'} CORS rules"

    async def _apply(self, store: ObjectStore, kind: str) -> None:
        bucket, document = await store.get_bucket(self._name), self._documents.get(kind)
        configure = partial(store.configure, self._name, kind, document)
        try:
            if kind == _VERSIONING:
                await set_versioning(
                    store, {"Status": ENABLED if document else SUSPENDED}, bucket
                )
            elif kind == POLICY:
                if document:
                    access.check_allowed(bucket, POLICY)
                await configure(
                    public=access.public_access(bucket, kind, document), expected=bucket
                )
            else:
                await configure(rules=self._rules if kind == _LIFECYCLE else None)
        except S3Error as error:
            raise InvalidRequest(error.message) from error


def _policy(name: str, public: object) -> Json:
    prefixes = public if isinstance(public, list) else [""]
    resources = [f"{ARN}{name}/{prefix.removesuffix('*')}*" for prefix in prefixes]
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    return {
        "Version": "2012-10-17",
        "Id": _ID,
        "Statement": [statement | {"Resource": resources}],
    }


def _cors_rules(name: str, given: list[str | DeclaredCorsRule]) -> Iterator[Json]:
    rules = [each for each in given if not isinstance(each, str)]
    if origins := [each for each in given if isinstance(each, str)]:
        rules.append(DeclaredCorsRule(origins))
    for rule in rules:
        check_origins(f"declare.bucket.{name}.cors", rule.origins)
        yield cors.declared_rule(rule)


def _lifecycle_rules(declared: DeclaredBucket) -> Iterator[Json]:
    given = declared.expire_days
    for prefix, days in (
        sorted(given.items()) if isinstance(given, dict) else [("", given or 0)]
    ):
        if days:
            yield {
                "Status": ENABLED,
                "Filter": {"Prefix": prefix},
                "Expiration": {"Days": str(days)},
            }
    if declared.expire_versions_days:
        yield {
            "Status": ENABLED,
            "Filter": {"Prefix": ""},
            "NoncurrentVersionExpiration": {
                "NoncurrentDays": str(declared.expire_versions_days)
            },
            "Expiration": {"ExpiredObjectDeleteMarker": "true"},
        }


def _with_ids(rules: Iterable[Json]) -> list[Json]:
    return [rule | {"ID": f"{_ID}-{number}"} for number, rule in enumerate(rules, 1)]


def _effects(rules: Iterable[Rule]) -> list[bytes]:
    return sorted(msgspec.msgpack.encode(replace(rule, id="")) for rule in rules)
