"""Requests in AWS's protocols, and their replies as short texts."""

import json
import re

from tests.simulation.pairs.scene import Request

_SHOWN = re.compile(r"(etag|content-range|x-amz-(meta|version|delete|tagging|copy)[^:]*):.*")
TIMES = r"\d{4}-\d\d-\d\dT[\d:.]+Z?|\b1\d{9}(\d{3}|\.\d+)?\b"
UUID = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"


def parse(data):
    head, found, body = data.decode("latin-1").partition("\r\n\r\n")
    length = re.search(r"content-length: (\d+)", head.lower())
    if not found or (length and len(body) < int(length[1])):
        return None
    status = head[9:12]
    if status >= "400" and (code := re.search(r'<Code>(\w+)|__type":"(?:.*?#)?(\w+)', body)):
        return f"{status} {code[1] or code[2]}"
    shown = filter(_SHOWN.fullmatch, head.lower().split("\r\n"))
    body = re.sub(r"<\?.*?>\s*| xmlns=\S+\"|<(Owner|Initiator)>.*?</\1>|</\w+>", "", body)
    body = re.sub(r"(.)\1{40,}", lambda run: f"{run[1]}*{len(run[0])}", body)
    return " ".join((status, *shown, body))


def http(service, line, body="", **headers):
    headers |= {
        "host": "localhost",
        "content_length": len(body),
        "x_amz_date": "20260101T000000Z",
        "x_amz_content_sha256": "UNSIGNED-PAYLOAD",
        "authorization": f"AWS4-HMAC-SHA256 Credential=any/20260101/us-east-1/{service}/"
        f"aws4_request, SignedHeaders=host, Signature={'0' * 64}",
    }
    lines = "".join(f"{name.replace('_', '-')}: {text}\r\n" for name, text in headers.items())
    return Request(f"{line} HTTP/1.1\r\n{lines}\r\n{body}".encode(), parse)


def json_call(service, target, operation, **members):
    kind, target = "application/x-amz-json-1.0", f"{target}.{operation}"
    return http(service, "POST /", json.dumps(members), content_type=kind, x_amz_target=target)
