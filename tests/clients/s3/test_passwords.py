"""Under test: S3's signatures and rights, on a ring with passwords and default settings."""

from contextlib import closing
from hashlib import sha256
from hmac import digest
from urllib.parse import urlsplit

import pytest
from botocore.auth import S3SigV4Auth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials

from anel.doors.aws.s3 import routes
from tests.clients.s3.kit.closed_ring import closed_ring, new_key, role
from tests.clients.s3.kit.policies import allow, policy
from tests.clients.s3.kit.raw import post_form, send
from tests.clients.s3.kit.versioning import set_versioning
from tests.kit import aws

WRONG = "SignatureDoesNotMatch"


@pytest.fixture(scope="module")
def closed(tmp_path_factory):
    with closed_ring(tmp_path_factory.mktemp("closed")) as ring:
        yield ring


@pytest.fixture(scope="module")
def s3(closed):
    with closing(aws.connect(closed.url, "s3", key=closed.key)) as client:
        yield client


@pytest.fixture(params=["s3", "s3v4"])
def signer(request, closed):
    config = aws.CONFIG.merge(Config(signature_version=request.param))
    with closing(aws.connect(closed.url, "s3", key=closed.key, config=config)) as client:
        yield client


def signed(key, method, url, headers=None, payload="UNSIGNED-PAYLOAD"):
    """Return the headers with which botocore signs a request."""
    request = AWSRequest(method, url, headers=headers)
    auth = S3SigV4Auth(Credentials(*key), "s3", "us-east-1")
    auth.payload = lambda _: payload
    auth.add_auth(request)
    return dict(request.headers)


def test_only_a_right_signature_is_taken(closed, s3, bucket, place):
    s3.put_object(**place, Body=bytes(200_000))
    for key in ((closed.key[0], "wrong"), ("ANNOBODY", closed.key[1])):
        with closing(aws.connect(closed.url, "s3", key=key)) as client, aws.refused(code=WRONG):
            client.get_object(**place)
    url = f"{closed.url}/{bucket}/key"
    assert send("GET", url).code == "AccessDenied"
    assert (
        post_form({"url": f"{closed.url}/{bucket}", "fields": {"key": "k"}}, b"").status == 403
    )
    for method, target in (("PUT", url), ("PUT", f"{url}?tagging")):
        headers = signed(closed.key, method, target, payload=sha256(b"<a/>").hexdigest())
        assert send(method, target, b"<b/>", headers).code == "XAmzContentSHA256Mismatch"


def test_a_presigned_url_allows_one_request(signer, bucket):
    place = {"Bucket": bucket, "Key": "a b+é"}
    put = signer.generate_presigned_url("put_object", place)
    assert send("PUT", put, bytes(200_000)).status == 200
    name = {"ResponseContentDisposition": 'attachment; filename="a&b.txt"'}
    get = signer.generate_presigned_url("get_object", place | name)
    image = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors"}
    got = send("GET", get, headers=image)  # A signature lets any page embed it.
    assert (len(got.body), got.headers["cross-origin-resource-policy"]) == (200_000, None)
    assert send("GET", get, headers={"Origin": "http://evil.example"}).status == 403
    assert (
        send("GET", signer.generate_presigned_url("list_objects", {"Bucket": bucket})).status
        == 200
    )
    for method, url, headers in (
        ("DELETE", put, {}),
        ("PUT", put.replace("/a%20b", "/other"), {}),
        ("PUT", f"{put}&tagging", {}),
        ("PUT", f"{put}&x-amz-copy-source=other/key", {}),
        ("PUT", put, {"x-amz-copy-source": "other/key"}),
        ("GET", get.replace("attachment", "inline"), {}),
        ("GET", get.replace("Expires=", "Expires=1"), {}),
    ):
        assert send(method, url, headers=headers).code == WRONG, (method, url)


def test_a_url_for_a_listing_reaches_no_setting(signer, bucket):
    url = signer.generate_presigned_url("list_objects", {"Bucket": bucket})
    for method, level, name in routes.ROUTES:
        if (method, level) == ("GET", routes.BUCKET) and name not in ("", "list-type"):
            assert send("GET", f"{url}&{name}").code == WRONG, name


def test_a_presigned_url_reaches_no_other_service(signer, place):
    url = signer.generate_presigned_url("create_multipart_upload", place)
    headers = {"Authorization": "any", "Content-Type": "application/x-www-form-urlencoded"}
    reply = send("POST", url, b"Action=GetCallerIdentity&Version=2011-06-15", headers)
    assert (reply.status, b"UnrecognizedClientException" in reply.body) == (400, True)


def test_a_url_is_presigned_for_a_virtual_host(closed, s3, signer, bucket, place):
    s3.put_object(**place, Body=b"x")
    config = signer.meta.config.merge(Config(s3={"addressing_style": "virtual"}))
    with closing(
        aws.connect(
            closed.url.replace("127.0.0.1", "localhost"), "s3", key=closed.key, config=config
        )
    ) as client:
        url = client.generate_presigned_url("get_object", place)
    assert (urlsplit(url).hostname, send("GET", url).body) == (f"{bucket}.localhost", b"x")


def test_a_form_needs_the_signature_of_its_policy(signer, bucket):
    post, other = (signer.generate_presigned_post(bucket, key) for key in ("a", "b"))
    assert post_form(post, b"x", key="b", policy=other["fields"]["policy"]).code == WRONG
    assert post_form(post | {"url": f"{post['url']}0"}, b"x").code == "AccessDenied"
    assert post_form(post, b"x").status == 204


def in_signed_chunks(key, url, chunks, trailer):
    """Sign as "Transferring payload in multiple chunks" says; return the body and its headers."""
    headers = {"x-amz-decoded-content-length": str(sum(map(len, chunks)))}
    headers["x-amz-trailer"] = trailer.partition(":")[0]
    headers = signed(key, "PUT", url, headers, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER")
    date, signature = headers["X-Amz-Date"], headers["Authorization"][-64:]
    scope, secret, body = f"{date[:8]}/us-east-1/s3/aws4_request", f"AWS4{key[1]}".encode(), b""
    for part in scope.split("/"):
        secret = digest(secret, part.encode(), "sha256")

    def sign(kind, *contents):
        hashes = [sha256(each).hexdigest() for each in contents]
        text = "\n".join([f"AWS4-HMAC-SHA256-{kind}", date, scope, signature, *hashes])
        return digest(secret, text.encode(), "sha256").hex()

    for chunk in (*chunks, b""):
        signature = sign("PAYLOAD", b"", chunk)
        body += f"{len(chunk):x};chunk-signature={signature}\r\n".encode()
        body += chunk and chunk + b"\r\n"
    signature = sign("TRAILER", f"{trailer}\n".encode())
    return body + f"{trailer}\r\nx-amz-trailer-signature:{signature}\r\n\r\n".encode(), headers


def test_each_chunk_and_the_trailer_are_signed(closed, s3, bucket, place):
    url, trailer = f"{closed.url}/{bucket}/key", "x-amz-checksum-crc32:y/Q5Jg=="
    body, headers = in_signed_chunks(closed.key, url, [b"12345", b"6789"], trailer)
    for old, new in (
        (b"\n6789", b"\n6780"),
        (b"y/Q5", b"AAAA"),
        (b"trailer-signature", b"other"),
    ):
        assert send("PUT", url, body.replace(old, new), headers).code == WRONG
    assert send("PUT", url, body, headers).status == 200
    assert s3.get_object(**place)["Body"].read() == b"123456789"


def test_every_operation_needs_its_right_on_the_bucket(closed, s3):
    keys = {}
    for right in ("select", "modify", "create", "alter", "drop"):
        role(closed, "add", right, "--password-file", str(closed.data.parent / "password"))
        role(closed, "grant", right, right, "--on", "s3-bucket:shop-*")
        keys[right.upper()] = new_key(closed, right)

    def is_denied(right, method, path, headers=None):
        url = closed.url + path
        return (
            send(method, url, headers=signed(keys[right], method, url, headers)).status == 403
        )

    for (method, level, name), operation in routes.ROUTES.items():
        if operation is routes.POST_OBJECT:
            continue
        rest = ("/key" if level == routes.OBJECT else "") + (f"?{name}" if name else "")
        needed = [operation.permission] if operation.permission else ["SELECT", "MODIFY"]
        assert (method in ("GET", "HEAD")) == ("SELECT" in needed), operation.name
        # The creator of a bucket would have further rights on it.
        bucket = "shop-new" if "CREATE" in needed else "shop-1"
        for right in keys:
            assert is_denied(right, method, f"/{bucket}{rest}") == (right not in needed), (
                operation.name
            )
        assert is_denied(needed[0], method, f"/other{rest}"), operation.name
    s3.delete_bucket(Bucket="shop-new")
    for name in ("shop-2", "other"):
        s3.create_bucket(Bucket=name)
    for rest in ("", "?uploadId=1&partNumber=1"):
        assert is_denied("MODIFY", "PUT", f"/shop-2/a{rest}", {"x-amz-copy-source": "shop-2/b"})
    with closing(aws.connect(closed.url, "s3", key=keys["SELECT"])) as reader:
        assert [each["Name"] for each in reader.list_buckets()["Buckets"]] == ["shop-2"]
        assert (
            post_form(reader.generate_presigned_post("shop-2", "k"), b"").code == "AccessDenied"
        )
    assert is_denied("MODIFY", "GET", "/")


def test_false_promises_are_refused(s3, bucket, place):
    with aws.refused("accept_unenforced_settings", "NotImplemented"):
        s3.put_object(**place, ServerSideEncryption="AES256")
    with aws.refused("accept_unenforced_settings", "NotImplemented"):
        s3.put_object(**place, SSEKMSKeyId="key")
    with aws.refused("the ACL 'public-read-write'", "NotImplemented"):
        s3.put_object(**place, ACL="public-read-write")
    s3.put_object(**place, ACL="private")


def test_a_presigned_url_need_not_list_the_header_of_the_payloads_hash(closed, place):
    def presigned(query=""):
        request = AWSRequest("PUT", f"{closed.url}/{place['Bucket']}/key{query}")
        S3SigV4QueryAuth(Credentials(*closed.key), "s3", "us-east-1").add_auth(request)
        return request.url

    name, hashed = "x-amz-content-sha256", sha256(b"x").hexdigest()
    assert send("PUT", presigned(), b"x", {name: "UNSIGNED-PAYLOAD"}).status == 200
    chunked = {name: "STREAMING-UNSIGNED-PAYLOAD-TRAILER"}
    assert send("PUT", presigned(), b"x", chunked).code == WRONG
    pinned = presigned(f"?X-Amz-Content-Sha256={hashed}")
    assert send("PUT", pinned, b"x").status == 200
    assert send("PUT", pinned, b"y", {name: "UNSIGNED-PAYLOAD"}).code == WRONG


def test_a_version_is_deleted_only_with_the_right_to_drop(closed, s3, bucket, place):
    role(closed, "add", "writer", "--password-file", str(closed.data.parent / "password"))
    role(closed, "grant", "writer", "modify", "--on", f"s3-bucket:{bucket}")
    with closing(aws.connect(closed.url, "s3", key=new_key(closed, "writer"))) as writer:
        writer.delete_object(
            **place, VersionId="null"
        )  # Without versioning, that is the object.
        set_versioning(s3, bucket)
        version_id = writer.put_object(**place)["VersionId"]
        marker_id = writer.delete_object(**place)["VersionId"]
        for named in (version_id, marker_id, "null"):
            with aws.refused("DROP", "AccessDenied"):
                writer.delete_object(**place, VersionId=named)
        both = {"Objects": [{"Key": "key", "VersionId": version_id}, {"Key": "other"}]}
        done = writer.delete_objects(Bucket=bucket, Delete=both)
        assert [(each["Key"], each["Code"]) for each in done["Errors"]] == [
            ("key", "AccessDenied")
        ]
        assert [each["Key"] for each in done["Deleted"]] == ["other"]
        s3.head_object(**place, VersionId=version_id)
        role(closed, "grant", "writer", "drop", "--on", f"s3-bucket:{bucket}")
        writer.delete_object(**place, VersionId=version_id)


def test_only_the_current_version_is_ever_public(closed, s3, bucket, place):
    def status(query):
        return send("GET", f"{closed.url}/{bucket}{query}").status

    s3.put_object(**place, ACL="public-read")
    reading = allow(["s3:GetObject", "s3:GetObjectVersion"], f"{bucket}/*")
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(reading, allow("s3:ListBucket", bucket)))
    set_versioning(s3, bucket)
    old, new = (s3.put_object(**place, ACL="public-read")["VersionId"] for _ in range(2))
    named = [f"/key?versionId={each}" for each in (new, old, "null", "0" * 32)]
    assert list(map(status, ["/key", *named, "?versions"])) == [200, 200, 403, 403, 403, 403]
    marker = s3.delete_object(**place)["VersionId"]
    assert list(map(status, ["/key", named[0], f"/key?versionId={marker}"])) == [404, 403, 403]
