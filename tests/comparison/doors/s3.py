"""S3's objects, uploads and listings, compared with a dictionary of bytes."""

import zlib
from base64 import b64encode
from hashlib import md5
from typing import NamedTuple
from urllib.parse import quote, urlencode
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from tests.clients.s3.kit import compare as with_moto
from tests.comparison.modelled import compare_clients
from tests.comparison.pipelined_http import HttpClient, Request, signed
from tests.comparison.run import Run

_KEYS = [*with_moto.KEYS, *(f"{folder}/{n}" for folder in ("c", "d", "d/e") for n in range(25))]
_PREFIXES = ["", "", "a", "b", "c/", "d/", "d/e/1", "é", "z"]


def compare(run: Run) -> int:
    return compare_clients(run, Bucket, pipelines=40)


class Stored(NamedTuple):
    body: bytes
    etag: str
    note: str = ""

    def __repr__(self):
        return f"{len(self.body)} bytes with MD5 {md5(self.body).hexdigest()}, {self[1:]}"


def _stored(body, note=""):
    return Stored(body, f'"{md5(body).hexdigest()}"', note)


def _texts(response, path):
    steps = "/".join(f"{{*}}{step}" for step in path.split("/"))
    return [each.text or "" for each in ElementTree.fromstring(response.body).findall(steps)]


def _outcome(response):
    return _texts(response, "Code")[0] if response.status >= 400 else "done"


def _crc32(body):
    return b64encode(zlib.crc32(body).to_bytes(4, "big")).decode()


def _chunks(body, size):
    pieces = (body[at : at + size] for at in range(0, len(body), size))
    return b"".join(b"%x\r\n%s\r\n" % (len(piece), piece) for piece in pieces) + b"0\r\n"


class Bucket(HttpClient):
    def create(self):
        self._objects = {}
        self._uploads = {}  # By id: the key, and the parts by number.
        self._part_bytes_min = self.run.threshold("limits:S3_PART_BYTES_MIN")
        yield from self._succeed(self._request("PUT"))

    def short_actions(self):
        return {
            self._put: 40,
            self._get: 35,
            self._copy: 8,
            self._delete: 10,
            self._delete_many: 2,
        }

    def long_actions(self):
        return {self._list: 10, self._upload: 8, self._list_uploads: 1, self._expire: 0.3}

    def check_all(self):
        yield from self._list(prefix="", delimiter="", after="")
        yield from self._list_uploads()
        for key in self._objects:
            yield from self._get(key)

    def _request(self, method, key="", body=b"", headers=(), **query):
        names = {name.replace("_", "-"): value for name, value in query.items()}
        target = f"/{self.name}/{quote(key)}?{urlencode(names, quote_via=quote)}"
        headers = signed("s3") | {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"} | dict(headers)
        return Request(method, target.rstrip("?"), body, headers)

    def _succeed(self, request):
        response = yield request
        self.expect("the outcome", _outcome(response), "done")
        return response

    def _key(self):
        return self.often_again("key", _KEYS)

    def _body(self, size_min=0):
        size = self.weighted({0: 3, 20: 40, 600: 35, 5_000: 20, 90_000: 2})
        if self.run.threshold("files.rows:PART_BYTES") > size * 10 > 500_000:
            size = self.pick((size, 1_500_000))  # Parts have their usual size.
        return self.random.randbytes(size_min + self.random.randint(size // 2, size))

    def _framed(self, body):
        """Return a body and its headers in one of the forms that clients send."""
        form, size = self.pick(("plain", "plain", "chunked", "trailer")), len(body) // 9 + 50
        if form == "chunked":
            return _chunks(body, size) + b"\r\n", {"Transfer-Encoding": "chunked"}
        if form == "plain":
            return body, {"Content-MD5": b64encode(md5(body).digest()).decode()}
        trailer = f"x-amz-checksum-crc32:{_crc32(body)}\r\n\r\n".encode()
        return _chunks(body, size) + trailer, {
            "Content-Encoding": "aws-chunked",
            "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
            "x-amz-decoded-content-length": str(len(body)),
            "x-amz-trailer": "x-amz-checksum-crc32",
        }

    def _xml(self, method, text, **query):
        body = text.encode()
        return self._request(method, "", body, {"x-amz-checksum-crc32": _crc32(body)}, **query)

    # Objects.

    def _put(self):
        key, new = self._key(), _stored(self._body(), self.random.randbytes(4).hex())
        body, headers = self._framed(new.body)
        headers["x-amz-meta-note"] = new.note
        # A node may refuse a streamed body without reading it, and then closes the connection.
        is_streamed = "Transfer-Encoding" in headers or len(body) > self.run.threshold(
            "limits:S3_BUFFERED_BYTES_MAX"
        )
        if not is_streamed and self.chance(0.3):
            known = self._objects.get(key, new).etag
            headers |= self.pick(({"If-None-Match": "*"}, {"If-Match": known}))
        response = yield self._request("PUT", key, body, headers)
        old, expected = self._objects.get(key), "done"
        if "If-Match" in headers and old is None:
            expected = "NoSuchKey"
        elif old and (
            "If-None-Match" in headers or headers.get("If-Match", old.etag) != old.etag
        ):
            expected = "PreconditionFailed"
        self.expect("PutObject", _outcome(response), expected)
        if expected == "done":
            self._objects[key] = new
            self.expect("its ETag", response.headers["etag"], new.etag)

    def _get(self, whole_key=None):
        key, method, headers = whole_key or self._key(), "GET", {}
        start = self.pick((0, 1, 17, 300, self.random.randrange(5_000)))
        end = start + self.pick((1, 40, 700, 2_000_000))
        if not whole_key and self.chance(0.15):
            method = "HEAD"
        elif not whole_key and self.chance(0.4):
            headers["Range"] = f"bytes={start}-{end - 1}"
        response = yield self._request(method, key, headers=headers)
        if (expected := self._objects.get(key)) is None:
            self.expect("the status", response.status, 404)
        elif headers and start >= len(expected.body):
            self.expect("the status", response.status, 416)
        else:
            self.expect("the status", response.status, 206 if headers else 200)
            body = expected.body[start:end] if headers else expected.body
            given = response.headers
            self.expect("the length", int(given["content-length"]), len(body))
            found = Stored(response.body, given["etag"], given.get("x-amz-meta-note", ""))
            self.expect("the object", found, expected._replace(body=body * (method == "GET")))

    def _copy(self):
        source = self._key()
        key = self.pick(other for other in _KEYS if other != source)
        response = yield self._request("PUT", key, headers=self._copy_of(source))
        self.expect(
            "the copy", _outcome(response), "done" if source in self._objects else "NoSuchKey"
        )
        if source in self._objects:
            self._objects[key] = self._objects[source]

    def _copy_of(self, key):
        return {"x-amz-copy-source": quote(f"{self.name}/{key}")}

    def _delete(self):
        key = self._key()
        yield from self._succeed(self._request("DELETE", key))
        self._objects.pop(key, None)

    def _delete_many(self):
        keys = self.some(_KEYS, 30)
        objects = "".join(f"<Object><Key>{escape(key)}</Key></Object>" for key in keys)
        request = self._xml("POST", f"<Delete>{objects}</Delete>", delete="")
        response = yield from self._succeed(request)
        self.expect("the deleted", sorted(_texts(response, "Deleted/Key")), sorted(keys))
        for key in keys:
            self._objects.pop(key, None)

    def _expire(self):
        """Expire a folder. The rule goes only once it has no further object to delete."""
        prefix = self.pick(("c/", "d/e/"))
        rule = (
            f"<Status>Enabled</Status><Filter><Prefix>{prefix}</Prefix></Filter>"
            "<Expiration><Date>2001-01-01T00:00:00Z</Date></Expiration>"
        )
        text = f"<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>"
        yield from self._succeed(self._xml("PUT", text, lifecycle=""))
        self._objects = {k: v for k, v in self._objects.items() if not k.startswith(prefix)}
        for _ in self.polling(f"the expiry of {prefix}"):
            response = yield from self._succeed(
                self._request("GET", list_type=2, prefix=prefix)
            )
            if not _texts(response, "Contents/Key"):
                break
        yield from self._succeed(self._request("DELETE", lifecycle=""))

    def _list(self, **chosen):
        prefix = chosen.get("prefix", self.pick(_PREFIXES))
        delimiter = chosen.get("delimiter", self.pick(("", "", "/", "1")))
        after = chosen.get("after", self.pick(_KEYS) * (not delimiter and self.chance(0.4)))
        size = self.pick((2, 7, 1_000))
        query = {"list_type": 2, "prefix": prefix, "delimiter": delimiter, "max_keys": size}
        found, start = [], {"start_after": after}
        while start:
            page = yield from self._succeed(self._request("GET", **query, **start))
            keys, etags, sizes = (
                _texts(page, f"Contents/{n}") for n in ("Key", "ETag", "Size")
            )
            entries = list(zip(keys, zip(etags, map(int, sizes), strict=True), strict=True))
            self.expect("the order of keys", keys, sorted(keys))
            entries += [(folder, ()) for folder in _texts(page, "CommonPrefixes/Prefix")]
            self.require(len(entries) <= size, "a page keeps its limit", page.body)
            found += sorted(entries)
            expected = self._listing(prefix, delimiter, after)
            self.expect("the listing", found, expected[: len(found)])
            tokens = _texts(page, "NextContinuationToken")
            start = tokens and {"continuation_token": tokens[0]}
        self.expect("the listing", found, expected)

    def _listing(self, prefix, delimiter, after):
        entries = {}
        for key, stored in sorted(self._objects.items()):
            if key.startswith(prefix) and key > after:
                at = key.find(delimiter, len(prefix)) if delimiter else -1
                entries |= (
                    {key: (stored.etag, len(stored.body))} if at < 0 else {key[: at + 1]: ()}
                )
        return list(entries.items())

    # Multipart uploads.

    def _upload(self):
        """Go on with an upload that was left open, or begin one."""
        if not self._uploads or self.chance(0.6):
            key = self._key()
            response = yield from self._succeed(self._request("POST", key, uploads=""))
            self._uploads[_texts(response, "UploadId")[0]] = key, {}
        upload = self.pick(self._uploads)
        key, parts = self._uploads[upload]
        for number in self.some(range(1, 9), 5):
            parts[number] = yield from self._upload_part(
                key, uploadId=upload, partNumber=number
            )
        response = yield from self._succeed(self._request("GET", key, uploadId=upload))
        etags = [part.etag for _, part in sorted(parts.items())]
        self.expect("the parts", _texts(response, "Part/ETag"), etags)
        if self.chance(0.7):
            yield from self._complete(upload)
        elif self.chance(0.5):
            yield from self._succeed(self._request("DELETE", key, uploadId=upload))
            del self._uploads[upload]

    def _upload_part(self, key, **query):
        sources = [name for name, stored in self._objects.items() if stored.body]
        if sources and self.chance(0.3):
            source = self.pick(sources)
            body = self._objects[source].body
            start, last = sorted(self.random.choices(range(len(body)), k=2))
            headers = self._copy_of(source) | {
                "x-amz-copy-source-range": f"bytes={start}-{last}"
            }
            yield from self._succeed(self._request("PUT", key, headers=headers, **query))
            return _stored(body[start : last + 1])
        body = self._body(self._part_bytes_min if self._part_bytes_min < 1_000 else 0)
        yield from self._succeed(self._request("PUT", key, *self._framed(body), **query))
        return _stored(body)

    def _complete(self, upload):
        key, parts = self._uploads[upload]
        numbers = sorted(self.some(parts, 8))
        if self.chance(0.9):
            large = [n for n in numbers[:-1] if len(parts[n].body) >= self._part_bytes_min]
            numbers = [*large, numbers[-1]]
        listed = "".join(
            f"<Part><PartNumber>{n}</PartNumber><ETag>{parts[n].etag}</ETag></Part>"
            for n in numbers
        )
        body = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode()
        response = yield self._request("POST", key, body, uploadId=upload)
        bodies = [parts[number].body for number in numbers]
        if any(len(each) < self._part_bytes_min for each in bodies[:-1]):
            self.expect("the completion", _outcome(response), "EntityTooSmall")
            return
        self.expect("the completion", _outcome(response), "done")
        digest = md5(b"".join(md5(each).digest() for each in bodies)).hexdigest()
        self._objects[key] = Stored(b"".join(bodies), f'"{digest}-{len(bodies)}"')
        del self._uploads[upload]
        yield from self._get(key)

    def _list_uploads(self):
        response = yield from self._succeed(self._request("GET", uploads=""))
        found = zip(
            _texts(response, "Upload/UploadId"), _texts(response, "Upload/Key"), strict=True
        )
        expected = [(upload, key) for upload, (key, _) in self._uploads.items()]
        self.expect("the uploads", sorted(found), sorted(expected))
