"""A target in a bucket of S3, or of any server with its protocol. It needs the extra `s3`.

A failed request is repeated for a fixed time, and not a number of times, since botocore's pauses
change between its releases. With its timeouts, that time must stay below what is left of a prune's
lease when it begins a deletion.
"""

import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from hashlib import md5
from random import uniform
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError, NoCredentialsError
from botocore.parsers import ResponseParserError

from anel.backup.targets.progress import tell
from anel.backup.targets.s3_replies import code_of, is_passing, pages
from anel.backup.targets.stored import Listed, UnreadableError
from anel.config import S3_SCHEME
from anel.errors import CommandFailed
from anel.limits import BACKUP_LEASE_S, PRUNE_LEASE_S

_CONFIG = Config(
    connect_timeout=10,
    read_timeout=30,
    retries={"mode": "standard", "total_max_attempts": 1},  # `_with_retries` has a deadline.
    # Many servers lack the checksums that botocore would add. Content-MD5 guards each write.
    request_checksum_calculation="when_required",
    response_checksum_validation="when_required",
)
_OUTAGE_S = 65.0  # A request is repeated for so long after its first failure.
_ATTEMPT_S = _CONFIG.connect_timeout + _CONFIG.read_timeout
_QUICK_ATTEMPTS = 3  # At an endpoint that may be wrong, or has just used up that time.
_FIRST_PAUSE_S, _PAUSE_S_MAX = 0.1, 5.0
_ARCHIVES = ("GLACIER", "DEEP_ARCHIVE")  # Objects of GLACIER_IR can be read at once.


class _DownloadError(Exception):
    """The headers of an object arrived, but its whole body did not."""


_FAILURES = (BotoCoreError, ClientError, ResponseParserError, _DownloadError)


class S3Target:
    """A backup target at s3://BUCKET/PREFIX; boto3 finds the credentials and the region."""

    def __init__(self, url: str, endpoint_url: str | None) -> None:
        self._url = url.rstrip("/")
        self._bucket, _, prefix = url.removeprefix(S3_SCHEME).partition("/")
        self._prefix = prefix.strip("/") + "/" if prefix.strip("/") else ""
        self._is_s3 = False  # Whether the endpoint has ever answered as S3 does.
        self._has_given_up = False  # Whether a request has, and none has succeeded since.
        self._next_warning_s = time.monotonic()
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
            self._change("put_object", name, BACKUP_LEASE_S, Body=data, ContentMD5=checksum)

    def read(self, name: str) -> bytes | None:
        with self._failing_as("read"):
            return self._with_retries(lambda: self._download(name))

    def listing(
        self, prefix: str, on_progress: Callable[[], None] = lambda: None
    ) -> Iterator[Listed]:
        list_page = partial(self._request, "list_objects_v2")
        with self._failing_as("read"):
            for page in pages(list_page, Bucket=self._bucket, Prefix=self._prefix + prefix):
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
                    done = self._change("delete_object", name, PRUNE_LEASE_S)
                except ClientError as error:
                    # For a missing object AWS answers 204, but Google Cloud Storage 404.
                    if code_of(error) not in ("NoSuchKey", "404"):
                        raise
                else:
                    # The version is "null" while versioning is suspended.
                    if done.get("DeleteMarker") and done.get("VersionId") != "null":
                        is_versioned = True
        return is_versioned

    def _request(self, operation: str, **parameters: Any) -> Any:
        return self._with_retries(lambda: getattr(self._client, operation)(**parameters))

    def _change(self, operation: str, name: str, lease_s: float, **parameters: Any) -> Any:
        """Write or delete an object, in no attempt that could outlast the caller's lease.

        The caller has half of its lease left. Once that has expired, a backup may use the chunk
        that is to be deleted, and a prune may delete the chunks of the entry that is to be written.
        """
        begun_s = time.time()  # A monotonic clock stands still while a laptop sleeps.

        def attempt() -> Any:
            if (gap_s := abs(time.time() - begun_s)) > lease_s / 2 - _ATTEMPT_S:
                raise CommandFailed(
                    f"this command stalled for {gap_s:.0f} s, or the clock stepped by that much, so "
                    f"its lease in {self._url} may have expired; run it again"
                )
            request = getattr(self._client, operation)
            return request(Bucket=self._bucket, Key=self._prefix + name, **parameters)

        return self._with_retries(attempt)

    def _with_retries[T](self, request: Callable[[], T]) -> T:
        """Repeat a request while its errors may pass, for at most `_OUTAGE_S`."""
        attempts, deadline_s = 0, None
        while True:
            attempts += 1
            try:
                result = request()
            except _FAILURES as error:
                is_cut_short = isinstance(error, _DownloadError | ResponseParserError)
                if not (is_cut_short or is_passing(error)):
                    raise
                has_s3_code = isinstance(error, ClientError) and code_of(error).isalpha()
                if has_s3_code or isinstance(error, _DownloadError):
                    self._is_s3 = True
                now_s = time.monotonic()
                deadline_s = deadline_s or now_s + _OUTAGE_S
                if now_s >= deadline_s:
                    self._has_given_up = True
                    raise
                if attempts >= _QUICK_ATTEMPTS:
                    if self._has_given_up or not self._is_s3:
                        raise
                    self._warn(error)
                pause_s = min(_FIRST_PAUSE_S * 2 ** (attempts - 1), _PAUSE_S_MAX)
                time.sleep(min(uniform(pause_s / 2, pause_s), deadline_s - now_s))
            else:
                self._is_s3, self._has_given_up = True, False
                return result

    def _warn(self, error: Exception) -> None:
        if time.monotonic() >= self._next_warning_s:
            self._next_warning_s = time.monotonic() + _OUTAGE_S
            tell(
                f"warning: {self._url} fails, and is tried again for a minute: {_one_line(error)}"
            )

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
        except _FAILURES as error:
            raise CommandFailed(f"{self._url} cannot be {verb}: {_one_line(error)}") from error


def _one_line(error: Exception) -> str:
    # botocore counts only its own retries, which are turned off.
    return " ".join(str(error).split()).replace(" (reached max retries: 0)", "")
