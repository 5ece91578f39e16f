"""Moves a request's bytes into the store, and hashes bytes that are stored already."""

from anel.doors.aws.errors import AwsError
from anel.doors.aws.s3.body import Verified
from anel.doors.aws.s3.call import Call
from anel.doors.aws.s3.checksums import Checksum, Hashes
from anel.doors.aws.s3.errors import S3Error
from anel.doors.kit.objects.records import Content
from anel.doors.kit.ring import spawn


async def receive(call: Call, algorithm: str = "") -> tuple[Content, str, Checksum]:
    """Store and verify a request's body; return its content, ETag and checksum.

    Args:
        algorithm: The algorithm that the checksum must use; empty for any.
    """
    store, reader = call.store, call.payload.reader
    if not reader.has_framing:
        raise S3Error(
            "MissingContentLength", "You must provide the Content-Length HTTP header."
        )
    body = Verified(call.payload, call.headers, algorithm)
    if algorithm not in ("", body.algorithm):
        message = f"Checksum Type mismatch occurred, expected checksum Type: {algorithm}"
        raise S3Error("InvalidRequest", f"{message}, actual checksum Type: {body.algorithm}")
    if store.backend.size_limits:
        await store.require_room(call.bucket_name, reader.announced_bytes)
    if not reader.is_streamed:
        pieces = []
        while data := await body.read():
            pieces.append(data)
        return await store.write(b"".join(pieces)), body.etag, body.checksum
    writer = await store.writer(reader.valve)

    async def feed() -> None:
        try:
            while data := await body.read():
                writer.take(data)
        except AwsError as error:
            writer.fail(error)
        else:
            writer.end()

    feeding = spawn(feed, lambda bug: None if bug is None else writer.fail(bug), store.backend)
    try:
        return await store.content_of(writer), body.etag, body.checksum
    finally:
        feeding.close()


async def digests(
    call: Call, content: Content, algorithm: str
) -> tuple[Content, str, Checksum]:
    """Read stored bytes; return them with their renewed lease, their ETag and their checksum."""
    reader, hashes = call.store.read(content), Hashes(algorithm)
    while piece := await reader.next_piece():
        hashes.update(piece)
        await call.store.ring.let_others_run()
    return Content(content.extents, reader.lease.not_after_ms), hashes.etag, hashes.checksum
