"""Moves a request's bytes into the store, and hashes bytes that are stored already."""

from anel.doors.aws.errors import AwsError
from anel.doors.aws.s3.body import Verified
from anel.doors.aws.s3.call import Call
from anel.doors.aws.s3.checksums import Checksum, Hashes
from anel.doors.aws.s3.errors import S3Error
from anel.doors.kit.objects.intake import Intake, content_of
from anel.doors.kit.objects.records import Content
from anel.doors.kit.ring import spawn
from anel.limits import OBJECT_INLINE_BYTES_MAX


async def receive(
    call: Call, intake: Intake, algorithm: str = "", *, may_inline: bool = False
) -> tuple[Content, str, Checksum]:
    """Store and verify a request's body; return its content, ETag and checksum.

    Args:
        algorithm: The algorithm that the checksum must use; empty for any.
        may_inline: The body is a whole object; see `Intake.write`.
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
    await intake.reserve(reader.announced_bytes)
    pieces = []
    while data := await body.read():
        pieces.append(data)
        if reader.is_streamed and body.size_bytes > OBJECT_INLINE_BYTES_MAX:
            break
    else:
        content = await intake.write(b"".join(pieces), may_inline=may_inline)
        return content, body.etag, body.checksum
    writer = intake.writer(reader.valve)

    async def feed() -> None:
        data = b"".join(pieces)
        pieces.clear()
        try:
            while data:
                await intake.reserve(writer.size + len(data))  # No size may be announced.
                writer.take(data)
                data = await body.read()
        except AwsError as error:
            writer.fail(error)
        else:
            writer.end()

    feeding = spawn(
        feed, lambda error: None if error is None else writer.fail(error), store.backend
    )
    try:
        return content_of(await writer.stored(), writer.not_after_ms), body.etag, body.checksum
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
