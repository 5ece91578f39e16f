"""A minimal AWS client, for JSON and for S3, failing over between nodes like a load balancer."""

import re
from collections.abc import Collection, Mapping, Sequence

import msgspec

from anel.chaos.links.link import Failed, Link, Streams, Unexpected
from anel.doors.aws.shapes import Json

TRIES_MAX = 3  # As the standard retry mode of AWS's SDKs.
_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
_CODE = re.compile(rb"<Code>(\w+)")
_THROTTLED = "ThrottlingException"
_FOR_S3 = "AWS4-HMAC-SHA256 Credential=any/20000101/us-east-1/s3/aws4_request"


class AwsLink(Link):
    """A connection to an AWS port of a ring without passwords."""

    timeout_s = 20.0  # A transaction may wait for locks.

    async def call(self, target: str, request: Json, expected: Collection[str] = ()) -> Json:
        """Try once, and return the response, or the document of an `expected` error.

        Args:
            target: The API and the operation, as in `AmazonSQS.SendMessage`.
        """
        body = msgspec.json.encode(request)
        headers = {
            "Authorization": "none",
            "Content-Type": "application/x-amz-json-1.0",
            "X-Amz-Target": target,
        }
        async with self._exchange() as streams:
            status, answer = await self._ask(streams, "POST /", headers, body)
            response = msgspec.json.decode(answer, type=dict)
            code = response.get("__type", "").rpartition("#")[2]
            if status == 200 or code in expected:
                return response
            if status >= 500 or code == _THROTTLED:
                raise Failed(code, is_nothing_done=code == _THROTTLED)
            raise Unexpected(f"{code} for {target}: {response['message']}")

    async def s3(
        self,
        method: str,
        target: str,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
        expected: Collection[int] = (),
    ) -> tuple[int, bytes]:
        """Try a request of S3 once; return the status and body of a success or `expected` error."""
        headers = {"Authorization": _FOR_S3, **(headers or {})}
        async with self._exchange() as streams:
            status, answer = await self._ask(streams, f"{method} {target}", headers, body)
            if status < 300 or status in expected:
                return status, answer
            code = found[1].decode() if (found := _CODE.search(answer)) else str(status)
            # A node that was paused during an upload takes its client for too slow.
            if status >= 500 or code == "RequestTimeout" or b"too slowly" in answer:
                raise Failed(code)
            raise Unexpected(f"{code} for {method} {target}")

    async def _ask(
        self, streams: Streams, line: str, headers: Mapping[str, str], body: bytes
    ) -> tuple[int, bytes]:
        reader, writer = streams
        fields = {"Host": self._doors[self.place][0], **headers, "Content-Length": len(body)}
        lines = [f"{line} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items())]
        writer.write("\r\n".join([*lines, "", ""]).encode() + body)
        head = await reader.readuntil(b"\r\n\r\n")
        length = _LENGTH.search(head)  # The port sends no chunks.
        return int(head.split()[1]), await reader.readexactly(int(length[1]) if length else 0)

    def tries(self) -> Sequence[AwsLink]:
        """Return the tries of a request for `retry`; the link moves on after each failure."""
        return (self,) * TRIES_MAX


async def retry(
    tries: Sequence[AwsLink],
    target: str,
    request: Json,
    through: list[int],
    expected: Collection[str] = (),
) -> Json:
    """Call with an SDK's retries, and append the index of each try's node to `through`."""
    failures = []
    for link in tries:
        through.append(link.place)
        try:
            return await link.call(target, request, expected)
        except Unexpected:
            raise
        except Failed as failure:
            failures.append(failure)
    raise Failed(failures[-1].name, is_nothing_done=all(f.is_nothing_done for f in failures))


def is_error(response: Json) -> bool:
    """Return whether `AwsLink.call` has returned the document of an expected error."""
    return "__type" in response
