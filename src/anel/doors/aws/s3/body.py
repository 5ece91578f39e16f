"""A request's body, in three layers that each read from the one below.

    Reader    the bytes of the connection, taken only as fast as they are asked for
    Payload   without the framing of `aws-chunked`, and checked against the signature
    Verified  checked against Content-MD5 and the checksum

Each `read` returns b"" at the end, and raises instead if anything was wrong. So whoever stores a
body knows that it is whole before naming it.

Source: Amazon S3 API Reference, "Transferring payload in multiple chunks".
"""

import re
from base64 import b64decode
from collections.abc import Mapping
from hashlib import sha256
from typing import Protocol

from anel.doors.aws.errors import shown
from anel.doors.aws.s3.checksums import HASHERS, HEADER, Hashes, algorithm_named, header_of
from anel.doors.aws.s3.errors import S3Error, invalid
from anel.doors.kit.body import Incoming
from anel.doors.kit.http import Request
from anel.flow import Scheduler, Signal, next_turn
from anel.limits import S3_LINE_BYTES_MAX, S3_READ_AHEAD_BYTES, S3_WRITE_BYTES_MAX
from anel.security.signatures import CHUNKED, UNSIGNED, ChunkSignatures

_SHA256 = "x-amz-content-sha256"
_CHUNK = re.compile(rb"([0-9a-fA-F]{1,16})(?:;chunk-signature=([0-9a-f]{64}))?")
_TRAILER_LINES_MAX = 8  # A checksum, a signature, and the empty lines that some SDKs add.
_LINES_PER_SLICE = 256
_NOT_CHECKSUMS = (f"{HEADER}algorithm", f"{HEADER}mode", f"{HEADER}type")


class Reader:
    """Reads a body that has arrived, or one that is streamed (`BodyTaker`).

    Attributes:
        has_framing: Whether the request's headers say where its body ends, even if the body is
            empty.
        valve: Applies backpressure: whoever stores the bytes reports here how many it holds,
            and when it is full.
    """

    def __init__(self, request: Request, scheduler: Scheduler) -> None:
        self._incoming = request.incoming
        self._scheduler = scheduler
        self._data = request.body
        self._at = 0  # What has been read of `_data`.
        self._arrived: list[bytes] = []
        self._news: Signal[None] | None = None  # None until the body is first asked for.
        self._is_cut = False
        self._arrived_bytes = self._lines = 0
        self.is_streamed = request.incoming is not None
        self.has_framing = self.is_streamed or "content-length" in request.headers
        lengths = map(request.headers.get, ("x-amz-decoded-content-length", "content-length"))
        length = next(filter(None, lengths), "").strip()
        self.announced_bytes = int(length) if re.fullmatch("[0-9]{1,20}", length) else 0
        self.valve = Incoming(None, self.end, self.end)

    async def some(self, size_max: int = S3_READ_AHEAD_BYTES) -> bytes:
        """Return the next bytes, or b"" at the end."""
        if self._at == len(self._data):
            await self._fill()
        return self._advance(min(size_max, len(self._data) - self._at))

    async def before(self, delimiter: bytes) -> bytes:
        """Return the next bytes before a delimiter; at the delimiter, skip it and return b""."""
        while (end := self._data.find(delimiter, self._at)) < 0:
            if (size := len(self._data) - self._at - len(delimiter)) > 0:
                return self._advance(size)
            if not await self._fill():
                raise _incomplete()
        if end > self._at:
            return self._advance(end - self._at)
        self._at += len(delimiter)
        return b""

    async def line(self) -> bytes | None:
        """Return the next line without its end, or None at the end of the body."""
        self._lines += 1
        if self._lines % _LINES_PER_SLICE == 0:
            await next_turn(self._scheduler)
        while (end := self._data.find(b"\n", self._at, self._at + S3_LINE_BYTES_MAX)) < 0:
            if len(self._data) - self._at >= S3_LINE_BYTES_MAX:
                raise S3Error("InvalidRequest", "A line in the framing of the body is too long")
            if not await self._fill():
                return self._advance(len(self._data) - self._at) or None
        return self._advance(end + 1 - self._at).rstrip(b"\r\n")

    def _advance(self, size: int) -> bytes:
        self._at += size
        return self._data[self._at - size : self._at]

    async def _fill(self) -> bool:
        """Wait for more of the body; return False at its end."""
        incoming = self._incoming
        if incoming is None:
            return False
        if self._news is None:
            self._news = Signal()
            incoming.begin(self)
        while not self._arrived or self.valve.is_full:
            if incoming.is_whole and not self._arrived:
                return False
            if self._is_cut:
                raise _incomplete()
            self._news = Signal()
            await self._news
        self._data = b"".join(filter(None, [self._data[self._at :], *self._arrived]))
        self._at = self._arrived_bytes = 0
        incoming.kept_bytes = self.valve.kept_bytes
        self._arrived.clear()
        if incoming.is_full:
            incoming.go_on()
        return True

    # Called by the session.

    def take(self, data: bytes) -> None:
        assert self._incoming is not None
        self._arrived.append(data)
        self._arrived_bytes += len(data)
        self._incoming.kept_bytes = self._arrived_bytes + self.valve.kept_bytes
        self._incoming.is_full = self._arrived_bytes >= S3_READ_AHEAD_BYTES
        self.end()

    def end(self) -> None:
        assert self._news is not None
        self._news.fire(None)

    def cut(self) -> None:
        self._is_cut = True
        self.end()


class Readable(Protocol):
    """A `Payload`, or the file in a form."""

    reader: Reader
    trailers: dict[str, str]

    async def read(self) -> bytes: ...


class Payload:
    """Reads a body without its `aws-chunked` framing, and checks it against its signature.

    Args:
        signatures: Checks the chunks, if they are signed and the ring has passwords.

    Attributes:
        trailers: The headers that followed the last chunk.
    """

    def __init__(
        self, reader: Reader, headers: Mapping[str, str], signatures: ChunkSignatures | None
    ) -> None:
        self.reader = reader
        self._signatures = signatures
        self._claimed = claimed = headers.get(_SHA256, UNSIGNED)
        is_hashed = claimed != UNSIGNED and claimed not in CHUNKED
        if is_hashed and not re.fullmatch("[0-9a-f]{64}", claimed):
            raise invalid(f"{_SHA256} must be a SHA-256, {UNSIGNED} or {', '.join(CHUNKED)}")
        self._whole = sha256() if is_hashed else None
        self._is_chunked = claimed in CHUNKED or "x-amz-trailer" in headers
        size = headers.get(
            "x-amz-decoded-content-length" if self._is_chunked else "content-length"
        )
        if size is not None and not re.fullmatch("[0-9]{1,20}", size := size.strip()):
            raise invalid(f"The length '{shown(size)}' is not a number")
        self._rest_bytes = None if size is None else int(size)
        check_size(self._rest_bytes or 0)
        self._chunk_rest_bytes = 0
        self._chunk_signature = b""
        self._chunk_hash = sha256()
        self.trailers: dict[str, str] = {}

    async def read(self) -> bytes:
        data = await (self._from_chunk() if self._is_chunked else self.reader.some())
        if self._rest_bytes is not None:
            self._rest_bytes -= len(data)
            if self._rest_bytes < 0 or (self._rest_bytes and not data):
                raise _incomplete()
        if self._whole is not None:
            self._whole.update(data)
            if not data and self._whole.hexdigest() != self._claimed:
                raise S3Error(
                    "XAmzContentSHA256Mismatch",
                    f"The provided '{_SHA256}' header does not match what was computed.",
                )
        return data

    async def _from_chunk(self) -> bytes:
        if not self._chunk_rest_bytes:
            head = _CHUNK.fullmatch(await self.reader.line() or b"")
            if head is None:
                raise _incomplete()
            self._chunk_rest_bytes, self._chunk_signature = int(head[1], 16), head[2] or b""
            if not self._chunk_rest_bytes:
                self._check_chunk()
                await self._read_trailers()
                return b""
        data = await self.reader.some(self._chunk_rest_bytes)
        self._chunk_rest_bytes -= len(data)
        if self._signatures is not None:
            self._chunk_hash.update(data)
        if not data or (not self._chunk_rest_bytes and await self.reader.line() != b""):
            raise _incomplete()
        if not self._chunk_rest_bytes:
            self._check_chunk()
        return data

    def _check_chunk(self) -> None:
        if self._signatures is not None:
            if not self._signatures.is_right(
                self._chunk_signature, self._chunk_hash.hexdigest()
            ):
                raise S3Error("SignatureDoesNotMatch", "The signature of a chunk is wrong")
            self._chunk_hash = sha256()

    async def _read_trailers(self) -> None:
        for _ in range(_TRAILER_LINES_MAX):
            if (line := await self.reader.line()) is None:
                break
            name, _, value = line.decode("latin-1").partition(":")
            if name:
                self.trailers[name.strip().lower()] = value.strip()
        else:
            raise S3Error("MalformedTrailerError", "The body goes on after its last chunk")
        signature = self.trailers.pop("x-amz-trailer-signature", "").encode("latin-1")
        if self._signatures is not None and self.trailers:
            text = "".join(f"{name}:{value}\n" for name, value in self.trailers.items())
            text_hash = sha256(text.encode("latin-1")).hexdigest()
            if not self._signatures.is_right(signature, text_hash, is_trailer=True):
                raise S3Error("SignatureDoesNotMatch", "The signature of the trailer is wrong")


class Verified(Hashes):
    """Hashes a payload as it is read, and checks Content-MD5 and the checksum at its end.

    Args:
        algorithm: The checksum algorithm to use if the request names none.
    """

    def __init__(
        self,
        payload: Readable,
        headers: Mapping[str, str],
        algorithm: str = "",
        *,
        size_bytes_max: int = S3_WRITE_BYTES_MAX,
    ) -> None:
        named, self._claimed = claimed_checksum(headers)
        super().__init__(named or algorithm)
        if self._claimed and len(_decoded(self._claimed)) != HASHERS[named]().digest_size:
            raise S3Error("InvalidRequest", f"Value for {header_of(named)} header is invalid.")
        self._claimed_md5 = headers.get("content-md5")
        if self._claimed_md5 is not None and len(_decoded(self._claimed_md5)) != 16:
            raise S3Error("InvalidDigest", "The Content-MD5 you specified was invalid.")
        self._payload = payload
        self._trailer = headers.get("x-amz-trailer", "").strip().lower()
        self._size_bytes_max = size_bytes_max
        self.size_bytes = 0

    async def read(self) -> bytes:
        data = await self._payload.read()
        if not data:
            self._compare()
        self.size_bytes += len(data)
        check_size(self.size_bytes, self._size_bytes_max)
        self.update(data)
        return data

    def _compare(self) -> None:
        if self._claimed_md5 is not None and _decoded(self._claimed_md5).hex() != self.etag:
            message = "The Content-MD5 you specified did not match what we received."
            raise S3Error("BadDigest", message)
        claimed = self._payload.trailers.get(self._trailer, self._claimed)
        if self._trailer and not claimed:
            raise S3Error(
                "MalformedTrailerError", "The body lacks the trailer in x-amz-trailer"
            )
        if claimed and claimed != self.checksum.value:
            raise wrong_checksum(self.algorithm)


def claimed_checksum(headers: Mapping[str, str]) -> tuple[str, str]:
    """Return a request's checksum algorithm, and the checksum unless a trailer brings it."""
    names = [name for name in headers if name.startswith(HEADER) and name not in _NOT_CHECKSUMS]
    if "x-amz-trailer" in headers:
        names.append(headers["x-amz-trailer"].strip().lower())
    if len(names) > 1:
        raise S3Error(
            "InvalidRequest",
            f"Expecting a single {HEADER} header. Multiple checksum Types are not allowed.",
        )
    if names:
        return algorithm_named(names[0].removeprefix(HEADER)), headers.get(names[0], "")
    named = headers.get("x-amz-sdk-checksum-algorithm") or headers.get(f"{HEADER}algorithm")
    return algorithm_named(named) if named else "", ""


def wrong_checksum(algorithm: str) -> S3Error:
    message = f"The {algorithm} you specified did not match the calculated checksum."
    return S3Error("BadDigest", message)


def check_size(size_bytes: int, size_bytes_max: int = S3_WRITE_BYTES_MAX) -> None:
    if size_bytes > size_bytes_max:
        message = "Your proposed upload exceeds the maximum allowed size"
        raise S3Error("EntityTooLarge", message, MaxSizeAllowed=size_bytes_max)


def _decoded(text: str) -> bytes:
    """Decode base64; return b"" if it is invalid."""
    try:
        return b64decode(text, validate=True)
    except ValueError:
        return b""


def _incomplete() -> S3Error:
    return S3Error("IncompleteBody", "The body does not have the length that it announces")
