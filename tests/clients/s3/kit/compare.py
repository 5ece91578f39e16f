"""Sends the same seeded S3 requests to Anel and to moto, and reports where they differ.

    python -m tests.clients.s3.kit.compare --answers 2000

Requests come in short scenarios, each in a new bucket. A scenario ends at the first write that the
servers do differently. The exit code is 1 if there is a difference that `EXPLAINED` does not cover.
"""

import argparse
import re
import sys
from collections import Counter
from datetime import UTC, datetime
from hashlib import md5
from random import Random

from botocore.exceptions import ClientError

from anel import testing
from tests.kit import aws
from tests.kit.s3 import s3_server

# The reason, and a pattern for "OPERATION MEMBER: Anel's / moto's". docs/reference/s3.md has the main ones.
EXPLAINED = {
    "moto fails with an internal error": r"Error: \w+ / 500 ",
    "a storage class is checked first, and an upload reports its own": (
        r"Error: InvalidStorageClass|^list_parts StorageClass"
    ),
    "the order of parts is checked before their sizes": r"InvalidPartOrder / EntityTooSmall",
    "an object has no version id": r"VersionId: None / null",
    "If-Match fails on a missing key": r"^delete_object Error: NoSuchKey / None .*IfMatch",
    "If-Match overrides If-Unmodified-Since": (
        r"Error: (None|304|InvalidRange|416) / (PreconditionFailed|412) .*IfMatch.*IfUnmodifiedSince"
    ),
    "a listing repeats its parameters, encoded if asked to": (
        r"^list_\w+ (Prefix|Marker|StartAfter):"
    ),
    "NextMarker needs a delimiter": r"^list_objects NextMarker: None",
    "a prefix before the marker is not listed": (
        r"^list_objects\w* (CommonPrefixes|KeyCount).*Delimiter.*(Marker|StartAfter)"
    ),
    "a page of no keys has no prefixes": r"^list_objects\w* (CommonPrefixes|KeyCount).*MaxKeys': 0",
    "a copy keeps a multipart ETag": r"^copy_object CopyObjectResult: \{'ETag': '.\w{32}-",
    "parts are listed in pages": r"^list_parts .*MaxParts",
}
KEYS = ["a", "a/", "a/b", "a/b/c", "a b+c", "a%2Fb", "b", "b-1", "b/1", "é/日本", "<&>"]
BODIES = [b"", b"x", b"0123456789", bytes(70_000)]
PART = bytes(5 << 20)
ETAGS = ["*", *(f'"{md5(body).hexdigest()}"' for body in BODIES)]
DATES = [datetime(year, 1, 1, tzinfo=UTC) for year in (2001, 2999)]
RANGES = [
    "bytes=0-0",
    "bytes=2-5",
    "bytes=5-",
    "bytes=-3",
    "bytes=9-99",
    "bytes=10-",
    "bytes=5-2",
]
HEADERS = {
    "ContentType": ["text/plain", "a/b; c=d"],
    "CacheControl": ["no-cache"],
    "ContentEncoding": ["gzip"],
    "ContentDisposition": ["inline"],
    "Metadata": [{"a": "1"}, {"b-c": "x y", "d": ""}],
    "Tagging": ["a=1", "a=1&b=x%20y"],
    "StorageClass": ["STANDARD", "STANDARD_IA", "COLD"],
}
READING = {
    "Range": RANGES,
    "IfMatch": ETAGS[1:],
    "IfNoneMatch": ETAGS[1:],
    "IfModifiedSince": DATES[:1],
    "IfUnmodifiedSince": DATES,
}
LISTING = {
    "Prefix": ["a", "a/", "b", "é", "z"],
    "Delimiter": ["/", "-", "/b"],
    "MaxKeys": [0, 1, 2, 5],
}
OPTIONS = {
    "put_object": HEADERS | {"IfMatch": ETAGS[1:], "IfNoneMatch": ["*"]},
    "get_object": READING | {"ResponseContentType": ["x/y"]},
    "head_object": READING,
    "copy_object": HEADERS
    | {
        "MetadataDirective": ["REPLACE"],
        "TaggingDirective": ["REPLACE"],
        "CopySourceIfNoneMatch": ETAGS[1:],
    },
    "delete_object": {"IfMatch": ETAGS},
    "delete_objects": {},
    "get_object_tagging": {},
    "put_object_tagging": {},
    "delete_object_tagging": {},
    "list_objects": LISTING | {"Marker": KEYS},
    "list_objects_v2": LISTING | {"StartAfter": KEYS},
    "create_multipart_upload": HEADERS,
    "upload_part": {},
    "list_parts": {"MaxParts": [1]},
    "complete_multipart_upload": {},
    "abort_multipart_upload": {},
    "list_multipart_uploads": {"Prefix": ["a"]},
}
WITH_UPLOAD = (
    "upload_part",
    "list_parts",
    "complete_multipart_upload",
    "abort_multipart_upload",
)
# What is random, or what a server may add or leave out.
IGNORED = re.compile(
    "ResponseMetadata|LastModified|Initiat.*|Owner|Location|.*UploadId.*|.*Token|Checksum.*|AcceptRanges"
)
SCENARIO_REQUESTS = 40


class Scenario:
    """Draws the requests for one bucket; an upload is named by its number in the scenario."""

    def __init__(self, random, bucket):
        self.random, self.bucket = random, bucket
        self.keys = random.sample(KEYS, 5)
        self.uploads = []  # The key and the parts of each.
        self.is_open = False

    def draw(self):
        random = self.random
        operation = random.choice([*OPTIONS, *["put_object"] * 4, *["upload_part"] * 2])
        # A few requests go to an upload that has ended.
        if operation in WITH_UPLOAD and not (
            self.is_open or (self.uploads and random.random() < 0.1)
        ):
            operation = "create_multipart_upload"
        options = OPTIONS[operation].items()
        request = {
            name: random.choice(values) for name, values in options if random.random() < 0.25
        }
        request["Bucket"] = self.bucket
        if operation in WITH_UPLOAD:
            request["Key"], parts = self.uploads[-1]
            request["UploadId"] = len(self.uploads) - 1
        elif operation == "delete_objects":
            request["Delete"] = {
                "Objects": [{"Key": key} for key in random.sample(self.keys, 2)]
            }
        elif not operation.startswith("list"):
            request["Key"] = random.choice(self.keys)
        match operation:
            case "put_object":
                request["Body"] = random.choice(BODIES)
            case "copy_object":
                request["CopySource"] = {"Bucket": self.bucket, "Key": random.choice(self.keys)}
            case "put_object_tagging":
                request["Tagging"] = {"TagSet": [{"Key": "t", "Value": random.choice("12")}]}
            case "upload_part":
                number, body = random.randint(1, 3), random.choice([*BODIES * 2, PART])
                request |= {"PartNumber": number, "Body": body}
                parts[number] = {"PartNumber": number, "ETag": f'"{md5(body).hexdigest()}"'}
            case "complete_multipart_upload":
                chosen = [parts[n] for n in sorted(parts) if random.random() < 0.8]
                request["MultipartUpload"] = {"Parts": chosen[:: random.choice([1, 1, 1, -1])]}
        return operation, request


def answer(client, operation, request, upload_ids):
    if "UploadId" in request:
        request = request | {"UploadId": upload_ids[request["UploadId"]]}
    try:
        result = getattr(client, operation)(**request)
    except ClientError as error:
        return {"Error": error.response["Error"]["Code"]}
    if operation == "create_multipart_upload":
        upload_ids.append(result["UploadId"])
    if "Uploads" in result:  # moto neither sorts them nor keeps their storage classes.
        result["Uploads"] = sorted(each["Key"] for each in result["Uploads"])
    if "Body" in result:
        result["Body"] = md5(result["Body"].read()).hexdigest()
    return comparable(result)


def comparable(value):
    if isinstance(value, dict):
        kept = {
            n: v for n, v in value.items() if not IGNORED.fullmatch(n) and v not in ("", None)
        }
        return {name: comparable(member) for name, member in kept.items()}
    return list(map(comparable, value)) if isinstance(value, list) else value


def play(clients, scenario, counts, examples):
    upload_ids = [[] for _ in clients]
    for client in clients:
        client.create_bucket(Bucket=scenario.bucket)
    for _ in range(SCENARIO_REQUESTS):
        operation, request = scenario.draw()
        own, peer = (
            answer(c, operation, request, ids)
            for c, ids in zip(clients, upload_ids, strict=True)
        )
        counts["answers"] += 1
        counts["equal"] += own == peer
        names = ["Error"] if own.get("Error") != peer.get("Error") else sorted(own | peer)
        for name in names:
            if own.get(name) != peer.get(name):
                text = f"{operation} {name}: {own.get(name)} / {peer.get(name)}"
                asked = {n: v for n, v in request.items() if n != "Body"}
                whole = f"{text} for {asked}"
                reasons = [r for r, pattern in EXPLAINED.items() if re.search(pattern, whole)]
                group = (
                    reasons[0]
                    if reasons
                    else f"UNEXPLAINED {text if name == 'Error' else text.partition(':')[0]}"
                )
                counts[group] += 1
                examples.setdefault(group, whole[:700])
        if ("Error" in own) != ("Error" in peer) and not operation.startswith(
            ("get", "head", "list")
        ):
            return
        if own.get("CopyObjectResult") != peer.get("CopyObjectResult"):
            return
        if operation == "create_multipart_upload" and "Error" not in own:
            scenario.uploads.append((request["Key"], {}))
        if operation.endswith("_multipart_upload") and "Error" not in own:
            scenario.is_open = operation.startswith("create")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--answers", type=int, default=2_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    random, counts, examples = Random(options.seed), Counter(), {}
    with s3_server() as moto_url, testing.cluster(1, store="memory") as ring:
        clients = [aws.connect(url, "s3") for url in (ring.nodes[0].url("aws"), moto_url)]
        while counts["answers"] < options.answers:
            play(clients, Scenario(random, f"scenario-{counts['answers']}"), counts, examples)
    for group, count in sorted(counts.items()):
        print(f"{count:6}  {group}\n        {examples.get(group, '')}".rstrip())
    return int(any(group.startswith("UNEXPLAINED") for group in counts))


if __name__ == "__main__":
    sys.exit(main())
