"""Scenes of S3."""

import json
import re
from functools import partial
from hashlib import md5

from tests.simulation.pairs.aws import TIMES, http
from tests.simulation.pairs.scene import Allowed, Door, Scene

DOOR = Door("aws", errors="^[45]")
s3 = partial(http, "s3")


def _etag(body):
    return f'"{md5(body.encode()).hexdigest()}"'


def _versioning(status):
    body = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
    return s3("PUT /box?versioning", body)


def _upload(stage, key):
    reply = stage.prepare(s3(f"POST /box/{key}?uploads"))
    return f"/box/{key}?uploadId={re.search('<UploadId>([0-9a-f]+)', reply)[1]}"


def _complete(place, *bodies, **headers):
    parts = "".join(
        f"<Part><PartNumber>{n}</PartNumber><ETag>{_etag(body)}</ETag></Part>"
        for n, body in enumerate(bodies, 1)
    )
    body = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"
    return s3(f"POST {place}", body, **headers)


_TAGS = "<Tagging><TagSet><Tag><Key>t</Key><Value>1</Value></Tag></TagSet></Tagging>"
_S3_MASK = TIMES + r"|(?<=version-id: )(?!null)\S+|(?<=VersionId>)(?!null)[^<]+|UploadId\w*>\w+"
OLD, NEW = "o" * 5000, "n" * 900


def _objects(stage, *, is_versioned):
    stage.prepare(s3("PUT /box"), *[_versioning("Enabled")] * is_versioned)
    reply = stage.prepare(s3("PUT /box/other", "x" * 50), s3("PUT /box/k", OLD))
    copy = partial(s3, x_amz_copy_source="/box/k")
    relabel = partial(copy, "PUT /box/k", x_amz_metadata_directive="REPLACE", x_amz_meta_a="1")
    reads = {
        "get": s3("GET /box/k"),
        "range": s3("GET /box/k", range="bytes=800-2500", if_match=_etag(OLD)),
        "get acl": s3("GET /box/k?acl"),
        "list": s3("GET /box?versions" if is_versioned else "GET /box?list-type=2"),
    }
    writes = {
        "put": s3("PUT /box/k", NEW),
        "put if match": s3("PUT /box/k", "m" * 60, if_match=_etag(OLD)),
        "delete": s3("DELETE /box/k"),
        "copy out": copy("PUT /box/other"),
        "self copy": relabel(),
        "self copy if source": relabel(x_amz_copy_source_if_match=_etag(OLD)),
        "self copy if match": relabel(if_match=_etag(OLD)),
        "tag": s3("PUT /box/k?tagging", _TAGS),
        "acl": s3("PUT /box/k?acl", x_amz_acl="public-read"),
    }
    probes = [s3("GET /box/k"), s3("GET /box/other"), s3("GET /box/k?acl")]
    if is_versioned:
        version = re.search(r"version-id: (\S+)", reply)[1]
        writes = {
            name: writes[name]
            for name in ("put", "put if match", "delete", "copy out", "self copy")
        } | {
            "delete version": s3(f"DELETE /box/k?versionId={version}"),
            "revive": s3("PUT /box/k", x_amz_copy_source=f"/box/k?versionId={version}"),
            "suspend": _versioning("Suspended"),
        }
        probes[2] = reads["list"]
    return Scene(reads, writes, probes, _S3_MASK, settle_ms=250)


def objects(stage):
    return _objects(stage, is_versioned=False)


def versions(stage):
    return _objects(stage, is_versioned=True)


def uploads(stage):
    stage.prepare(s3("PUT /box"), s3("PUT /box/source", OLD))
    place, first = _upload(stage, "k"), "1" * 60
    stage.prepare(s3(f"PUT {place}&partNumber=1", first), s3(f"PUT {place}&partNumber=2", OLD))
    writes = {
        "complete": _complete(place, first, OLD),
        "complete if absent": _complete(place, first, if_none_match="*"),
        "abort": s3(f"DELETE {place}"),
        "same part": s3(f"PUT {place}&partNumber=1", first),
        "new part": s3(f"PUT {place}&partNumber=1", NEW),
        "copy part": s3(f"PUT {place}&partNumber=2", x_amz_copy_source="/box/source"),
        "put source": s3("PUT /box/source", NEW),
        "put if absent": s3("PUT /box/k", NEW, if_none_match="*"),
    }
    probes = [s3(f"GET {place}"), _complete(place, first, OLD), s3("GET /box/k")]
    return Scene({}, writes, probes, _S3_MASK, settle_ms=250)


def buckets(stage):
    stage.prepare(s3("PUT /box"))
    policy = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    policy = {
        "Version": "2012-10-17",
        "Statement": [policy | {"Resource": "arn:aws:s3:::box/*"}],
    }
    block = "<BlockPublicAcls>true</BlockPublicAcls><BlockPublicPolicy>true</BlockPublicPolicy>"
    block = f"<PublicAccessBlockConfiguration>{block}</PublicAccessBlockConfiguration>"
    writes = {
        "delete bucket": s3("DELETE /box"),
        "create bucket": s3("PUT /box"),
        "put": s3("PUT /box/k", NEW),
        "put public": s3("PUT /box/k", NEW, x_amz_acl="public-read"),
        "begin upload": s3("POST /box/k?uploads"),
        "versioning": _versioning("Enabled"),
        "policy": s3("PUT /box?policy", json.dumps(policy)),
        "bucket acl": s3("PUT /box?acl", x_amz_acl="public-read"),
        "block": s3("PUT /box?publicAccessBlock", block),
    }
    shown = ("?acl", "?policy", "?versioning", "?publicAccessBlock", "/k")
    probes = [s3("GET /"), *(s3(f"GET /box{each}") for each in shown)]
    probes += [s3("PUT /box"), s3("GET /box/k"), s3("GET /box?uploads")]
    return Scene({}, writes, probes, _S3_MASK)


def listings(stage):
    stage.prepare(s3("PUT /box"), _versioning("Enabled"), *[s3("PUT /box/a/k", "1")] * 3)
    stage.prepare(s3("PUT /box/z/k", "2"))
    reads = {"list": s3("GET /box?list-type=2"), "versions": s3("GET /box?versions")}
    writes = {
        "put": s3("PUT /box/a/k", NEW),
        "rename": [s3("PUT /box/b/k", "2"), s3("DELETE /box/z/k")],
        "rename back": [s3("PUT /box/z/j", "1"), s3("DELETE /box/a/k")],
    }
    allowed = [Allowed("a listing across folders is no snapshot", "^(list|versions) / rename")]
    return Scene(reads, writes, [reads["list"]], _S3_MASK, allowed=allowed)
