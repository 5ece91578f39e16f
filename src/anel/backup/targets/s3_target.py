"""A target in a bucket of S3, or of any server with its protocol. It needs the extra `s3`."""

from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from hashlib import md5

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError, NoCredentialsError

from anel.backup.targets.stored import Listed, UnreadableError
from anel.config import S3_SCHEME
from anel.errors import CommandFailed

_CONFIG = Config(
    connect_timeout=10,
    read_timeout=30,
    retries={"mode": "standard"},
    # Many servers lack the checksums that botocore would add. Content-MD5 guards each write.
    request_checksum_calculation="when_required",
    response_checksum_validation="when_required",
)
_DOWNLOADS_MAX = 5  # Of one object. botocore retries a request only until its headers arrive.
_ARCHIVES = ("GLACIER", "DEEP_ARCHIVE")  # Objects of GLACIER_IR can be read at once.


class _DownloadError(Exception):
    """The headers of an object arrived, but its whole body did not."""


class S3Target:
    """A backup target at s3://BUCKET/PREFIX; boto3 finds the credentials and the region."""

    def __init__(self, url: str, endpoint_url: str | None) -> None:
        self._url = url.rstrip("/")
        self._bucket, _, prefix = url.removeprefix(S3_SCHEME).partition("/")
        self._prefix = prefix.strip("/") + "/" if prefix.strip("/") else ""
        if not self._bucket:
            raise CommandFailed(f"invalid target {url!r}: use s3://BUCKET/PREFIX")
        try:
            self._client = boto3.Session().client(
                "s3", endpoint_url=endpoint_url or None, config=_CONFIG
            )
        except (BotoCoreError, ValueError) as error:
            raise CommandFailed(f"{self._url} cannot be used: {error}") from error

    def __str__(self) -> str:
        return self._url

    def place_of(self, name: str) -> str:
        return f"{self._url}/{name}"

    def write(self, name: str, data: bytes) -> None:
        checksum = b64encode(md5(data, usedforsecurity=False).digest()).decode()
        with self._failing_as("written"):
            self._client.put_object(
                Bucket=self._bucket, Key=self._prefix + name, Body=data, ContentMD5=checksum
            )

    def read(self, name: str) -> bytes | None:
        with self._failing_as("read"):
            for _ in range(_DOWNLOADS_MAX - 1):
                with suppress(_DownloadError):
                    return self._download(name)
            return self._download(name)

    def listing(
        self, prefix: str, on_progress: Callable[[], None] = lambda: None
    ) -> Iterator[Listed]:
        paginator = self._client.get_paginator("list_objects_v2")
        with self._failing_as("read"):
            for page in paginator.paginate(Bucket=self._bucket, Prefix=self._prefix + prefix):
                for each in page.get("Contents", ()):
                    yield Listed(
                        each["Key"].removeprefix(self._prefix),
                        each["Size"],
                        each["LastModified"].timestamp(),
                        is_archived=each.get("StorageClass") in _ARCHIVES,
                    )
                on_progress()

    def delete(self, names: Sequence[str]) -> bool:
        is_versioned = False
        # One by one, since servers disagree about the checksum that DeleteObjects requires.
        with self._failing_as("written"):
            for name in names:
                try:
                    done = self._client.delete_object(
                        Bucket=self._bucket, Key=self._prefix + name
                    )
                except ClientError as error:
                    # For a missing object AWS answers 204, but Google Cloud Storage 404.
                    if error.response.get("Error", {}).get("Code") not in ("NoSuchKey", "404"):
                        raise
                else:
                    # The version is "null" while versioning is suspended.
                    if done.get("DeleteMarker") and done.get("VersionId") != "null":
                        is_versioned = True
        return is_versioned

    def _download(self, name: str) -> bytes | None:
        try:
            found = self._client.get_object(Bucket=self._bucket, Key=self._prefix + name)
        except self._client.exceptions.NoSuchKey:
            return None
        except self._client.exceptions.InvalidObjectState as error:
            raise UnreadableError("archived") from error
        try:
            return bytes(found["Body"].read())
        except Exception as error:
            # Not only botocore's errors: it passes on some of urllib3's, such as those of TLS.
            found["Body"].close()
            raise _DownloadError(f"the download of {name} broke off: {error}") from error

    @contextmanager
    def _failing_as(self, verb: str) -> Iterator[None]:
        try:
            yield
        except NoCredentialsError as error:
            raise CommandFailed(
                f"no access key for {self._url}: set AWS_ACCESS_KEY_ID and "
                "AWS_SECRET_ACCESS_KEY, or for a schedule backup.credentials_file"
            ) from error
        except (BotoCoreError, ClientError, _DownloadError) as error:
            reason = " ".join(str(error).split())
            raise CommandFailed(f"{self._url} cannot be {verb}: {reason}") from error
