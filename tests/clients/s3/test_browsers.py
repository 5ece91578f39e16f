"""Under test: virtual hosts, presigned URLs, forms and CORS without passwords (CORRECTNESS 24)."""

import json
from base64 import b64decode, b64encode
from contextlib import closing
from urllib.parse import quote

import pytest
from botocore.config import Config

from anel.doors.aws.s3.checksums import HASHERS
from tests.clients.s3.kit.raw import post_form, send
from tests.kit import aws

APP, EVIL = "http://app.example:3000", "http://evil.example"
RULE = {
    "AllowedOrigins": ["http://app.*"],
    "AllowedMethods": ["GET", "PUT", "POST"],
    "AllowedHeaders": ["content-*", "x-amz-*"],
    "ExposeHeaders": ["ETag"],
    "MaxAgeSeconds": 60,
}
IMAGE = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors"}


@pytest.fixture
def url(local, s3, bucket):
    """The URL of an object in a bucket that pages of APP may use."""
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [RULE]})
    s3.put_object(Bucket=bucket, Key="key", Body=b"secret")
    return f"{local.url}/{bucket}/key"


def test_a_bucket_is_a_subdomain_of_the_nodes_names_only(local, s3, bucket):
    port = local.url.rpartition(":")[2]
    assert send("PUT", f"http://{bucket}.localhost:{port}/a/b", b"x").status == 200
    assert send("GET", f"http://{bucket}.s3.localhost:{port}/a/b").body == b"x"
    assert send("GET", f"http://{bucket}.s3.us-east-1.localhost:{port}/a/b").body == b"x"
    assert send("GET", f"http://s3.us-gov-west-1.localhost:{port}/{bucket}/a/b").body == b"x"
    assert send("GET", f"http://s3.localhost:{port}/{bucket}/a/b").body == b"x"
    assert b"<Key>a/b</Key>" in send("GET", f"http://{bucket}.localhost:{port}/").body
    for rebound in (f"evil.example:{port}/{bucket}/a/b", f"{bucket}.evil.example:{port}/a/b"):
        assert send("GET", f"http://{rebound}").code == "AccessDenied"
    other_service = {"X-Amz-Target": "DynamoDB_20120810.ListTables", "Authorization": "any"}
    assert (
        send("POST", f"http://{bucket}.localhost:{port}/", b"{}", other_service).status == 403
    )


def test_a_presigned_url_carries_headers_and_expires(s3, place):
    put = s3.generate_presigned_url("put_object", place | {"Metadata": {"n": "1"}})
    assert send("PUT", f"{put}&x-amz-checksum-crc32=AAAAAA%3D%3D", b"x").status == 200
    got = send("GET", s3.generate_presigned_url("get_object", place))
    assert (got.body, got.headers["x-amz-meta-n"]) == (b"x", "1")
    assert got.headers["content-security-policy"] == "sandbox"
    late = send("GET", s3.generate_presigned_url("get_object", place, ExpiresIn=-60))
    assert (late.status, b"Request has expired" in late.body) == (403, True)


@pytest.mark.parametrize("algorithm", HASHERS)
def test_the_checksum_of_an_empty_body_in_a_url_is_ignored(s3, place, algorithm):
    put = (
        f"{s3.generate_presigned_url('put_object', place)}&x-amz-checksum-{algorithm.lower()}="
    )
    hasher = HASHERS[algorithm]()
    assert send("PUT", put + quote(b64encode(hasher.digest())), b"x").status == 200
    hasher.update(b"y")
    assert send("PUT", put + quote(b64encode(hasher.digest())), b"x").code == "BadDigest"


def test_a_url_is_valid_for_a_week_at_most(local, s3, place):
    s3.put_object(**place)
    config = aws.CONFIG.merge(Config(signature_version="s3v4"))
    with closing(aws.connect(local.url, "s3", config=config)) as signer:
        week, longer = (
            send("GET", signer.generate_presigned_url("get_object", place, ExpiresIn=seconds))
            for seconds in (604_800, 604_801)
        )
    assert (week.status, longer.code) == (200, "AuthorizationQueryParametersError")


def test_only_sound_and_video_keep_their_origin(s3, place):
    def sandbox(content_type):
        s3.put_object(**place, ContentType=content_type)
        return s3.head_object(**place)["ResponseMetadata"]["HTTPHeaders"][
            "content-security-policy"
        ]

    for played in ("audio/wav", "Video/MP4; codecs=avc1", "application/ogg"):
        assert sandbox(played) == "sandbox allow-same-origin"
    for other in ("text/html", "image/svg+xml", "video/x+xml", "audio/wav;a=b, text/html"):
        assert sandbox(other) == "sandbox"


def test_any_page_embeds_a_public_object_but_cannot_read_it(s3, bucket, url):
    s3.put_object(Bucket=bucket, Key="key2", Body=b"logo", ACL="public-read")
    for headers in (IMAGE, IMAGE | {"Referer": f"{EVIL}/"}, {}):
        got = send("GET", f"{url}2", headers=headers)
        assert got.headers.get_all("cross-origin-resource-policy") == ["cross-origin"]
        assert (got.body, got.headers["access-control-allow-origin"]) == (b"logo", None)
    for other in (url, f"{url}3", f"{url}2?tagging", url.removesuffix("/key")):
        assert send("GET", other, headers=IMAGE).code == "AccessForbidden"
    for origin in (EVIL, "null"):
        assert send("GET", f"{url}2", headers={"Origin": origin}).code == "AccessForbidden"


LOCAL = IMAGE | {"Referer": "http://localhost:3000/"}


def test_a_page_of_loopback_embeds_images_sounds_and_videos(s3, place):
    url = s3.generate_presigned_url("get_object", place)
    assert send("GET", url, headers=LOCAL).code == "NoSuchKey"
    for content_type in ("image/png", "audio/wav", "Video/MP4; codecs=avc1"):
        s3.put_object(**place, Body=b"media", ContentType=content_type)
        got = send("GET", url, headers=LOCAL)
        assert (got.body, got.headers["cross-origin-resource-policy"]) == (b"media", None)
        assert (got.headers["x-content-type-options"], got.headers["vary"]) == (
            "nosniff",
            "Referer",
        )
        assert got.headers["access-control-allow-origin"] is None
    for page in ("https://127.0.0.2", "http://[::1]:5173", "http://shop.localhost:8000"):
        assert send("HEAD", url, headers=IMAGE | {"Referer": f"{page}/cart"}).status == 200
    assert send("GET", url, headers=LOCAL | {"Range": "bytes=1-2"}).body == b"ed"
    overrides = "&response-content-type=video/webm&response-content-disposition=inline"
    assert send("GET", url + overrides, headers=LOCAL).headers["content-type"] == "video/webm"


def test_no_other_page_embeds_them_and_a_page_of_loopback_does_nothing_else(s3, place):
    s3.put_object(**place, Body=b"media", ContentType="image/png")
    url = s3.generate_presigned_url("get_object", place).partition("?")[0]
    for page in (
        *(EVIL, "", "http://localhost.evil.example", "http://127.0.0.1.evil.example"),
        *("http://localhost:80@evil.example", "http://evil.example/http://localhost/"),
        *("http://notlocalhost", "http://10.0.0.1", "file://localhost"),
    ):
        assert send("GET", url, headers=IMAGE | {"Referer": page}).code == "AccessForbidden", (
            page
        )
    fetch = LOCAL | {"Origin": "http://localhost:3000"}
    for method, target, headers in (
        ("GET", url, IMAGE),
        ("GET", url, fetch),
        *((method, url, LOCAL) for method in ("PUT", "DELETE")),
        *(("GET", f"{url}?{name}", LOCAL) for name in ("tagging", "acl", "torrent")),
        ("GET", url.rpartition("/")[0], LOCAL),
    ):
        assert send(method, target, headers=headers).code == "AccessForbidden", (method, target)


def test_a_page_of_loopback_embeds_no_other_type_even_by_an_override(s3, place):
    url = s3.generate_presigned_url("get_object", place)
    for other in (
        *("text/html", "text/javascript", "image/svg+xml", "IMAGE/SVG", "binary/octet-stream"),
        "image/png;a=b, text/html",
    ):
        for stored, served in ((other, ""), (other, "image/png"), ("image/png", other)):
            etag = s3.put_object(**place, Body=b"secret", ContentType=stored)["ETag"]
            target = url + f"&response-content-type={quote(served)}" * bool(served)
            for headers in (LOCAL, LOCAL | {"If-None-Match": etag}):
                assert send("GET", target, headers=headers).code == "AccessForbidden", target


def test_the_log_says_why_a_page_was_refused(anel_aws):
    for _ in range(2):
        send("GET", f"{anel_aws.url}/bucket/key", headers=IMAGE | {"Referer": f"{EVIL}/"})
    (line,) = (
        each for each in anel_aws.ring.nodes[0].log_lines() if "aws.cors_origins" in each
    )
    assert EVIL in line
    assert "/bucket/key" in line


def test_a_preflight_is_answered_by_the_buckets_rules(s3, bucket, url):
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == [RULE]

    def ask(origin=APP, method="PUT", headers="Content-Type, x-amz-date", url=url):
        asked = {
            "Access-Control-Request-Method": method,
            "Access-Control-Request-Headers": headers,
        }
        return send("OPTIONS", url, headers={"Origin": origin} | asked)

    allowed = ask().headers
    assert allowed["access-control-allow-origin"] == APP
    assert allowed["access-control-allow-headers"] == "content-type, x-amz-date"
    assert allowed["access-control-max-age"] == "60"
    elsewhere = url.replace(bucket, "absent")
    for refusal in (ask(EVIL), ask(method="DELETE"), ask(headers="other"), ask(url=elsewhere)):
        assert refusal.code == "AccessForbidden"
        assert "access-control-allow-origin" not in refusal.headers


def test_a_rule_may_name_the_default_port(s3, bucket, url):
    rule = RULE | {"AllowedOrigins": ["https://*:443", "http://app.example:80"]}
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
    allowed, others = ["https://any", "http://app.example"], ["https://any:444", APP, EVIL]
    statuses = [send("GET", url, headers={"Origin": each}).status for each in allowed + others]
    assert statuses == [200, 200, 403, 403, 403]


def test_an_allowed_page_reads_objects_and_errors(url):
    got = send("GET", url, headers={"Origin": APP})
    assert (got.body, got.headers["access-control-expose-headers"]) == (b"secret", "ETag")
    missing = send("GET", f"{url}2", headers={"Origin": APP})
    assert (missing.code, missing.headers["access-control-allow-origin"]) == ("NoSuchKey", APP)
    image = send("GET", url, headers=IMAGE | {"Referer": f"{APP}/page"})
    assert (image.status, image.headers["cross-origin-resource-policy"]) == (200, None)


def test_another_page_reaches_nothing(s3, bucket, url):
    for headers in ({"Origin": EVIL}, {"Origin": "null"}, IMAGE, {"Referer": f"{EVIL}/"}):
        for method in ("GET", "PUT"):
            assert send(method, url, headers=headers).code == "AccessForbidden"
    post = s3.generate_presigned_post(bucket, "key")
    assert post_form(post, b"x", {"Origin": EVIL}).code == "AccessForbidden"
    link = send("GET", url, headers=IMAGE | {"Sec-Fetch-Mode": "navigate", "Referer": EVIL})
    assert (link.body, link.headers["cross-origin-resource-policy"]) == (
        b"secret",
        "same-origin",
    )


def test_an_allowed_page_reaches_no_other_bucket_or_service(local, s3, bucket, url):
    s3.create_bucket(Bucket="private")
    s3.put_object(Bucket="private", Key="key")
    page = {"Origin": APP}
    assert send("PUT", url, headers=page | {"x-amz-copy-source": "private/key"}).status == 403
    assert send("PUT", f"{url}?x-amz-copy-source=private/key", headers=page).status == 403
    assert send("PUT", f"{local.url}/{bucket}?notification", b"<a/>", page).status == 403
    for headers in (
        {"X-Amz-Target": "DynamoDB_20120810.ListTables"},
        {"Content-Type": "application/x-www-form-urlencoded"},
    ):
        assert send("POST", url, b"{}", page | headers | {"Authorization": "any"}).status == 403


@pytest.mark.parametrize("data", [b"", b"\r\n--borde" * 40_000], ids=len)
def test_a_form_stores_its_file(s3, bucket, data):
    fields = {"Content-Type": "a/b", "x-amz-meta-n": "1", "success_action_status": "201"}
    conditions = [{name: value} for name, value in fields.items()]
    post = s3.generate_presigned_post(bucket, "up/${filename}", fields, conditions)
    reply = post_form(post, data)
    assert (reply.status, "<Key>up/été.txt</Key>".encode() in reply.body) == (201, True)
    got = s3.get_object(Bucket=bucket, Key="up/été.txt")
    assert (got["Body"].read(), got["ContentType"], got["Metadata"]) == (
        data,
        "a/b",
        {"n": "1"},
    )


def test_a_form_must_keep_to_its_policy(s3, bucket):
    conditions = [["content-length-range", 2, 3], ["starts-with", "$redirect", "http://app"]]
    post = s3.generate_presigned_post(bucket, "key", {"redirect": f"{APP}/done"}, conditions)
    for_any_bucket = json.loads(b64decode(post["fields"]["policy"]))
    for_any_bucket["conditions"].remove({"bucket": bucket})
    for data, fields, code in (
        (b"x", {}, "EntityTooSmall"),
        (bytes(300_000), {}, "EntityTooLarge"),
        (b"xx", {"key": "other"}, "AccessDenied"),
        (b"xx", {"redirect": EVIL}, "AccessDenied"),
        (b"xx", {"x-amz-meta-extra": "1"}, "AccessDenied"),
        (
            b"xx",
            {"policy": b64encode(json.dumps(for_any_bucket).encode()).decode()},
            "AccessDenied",
        ),
        (b"xx", {"policy": "e30="}, "InvalidPolicyDocument"),
        (b"xx", {"x-ignore-long": "x" * 30_000}, "MaxPostPreDataLengthExceeded"),
    ):
        assert post_form(post, data, **fields).code == code
    assert (
        post_form(s3.generate_presigned_post(bucket, "key", ExpiresIn=-60), b"").status == 403
    )
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0
    done = post_form(post, b"xx")
    assert done.status == 303
    assert done.headers["location"].startswith(f"{APP}/done?bucket={bucket}&key=key&etag=")


def test_a_form_is_refused_for_a_policy_that_s3_refuses(s3, bucket):
    def code(text):
        post = {"url": f"{s3.meta.endpoint_url}/{bucket}", "fields": {"key": "key"}}
        return post_form(post, b"", policy=b64encode(text.encode()).decode()).code

    conditions = f'{{"bucket": "{bucket}"}}, {{"key": "key"}}'
    good = f'{{"expiration": "2999-01-01T00:00:00.000Z", "conditions": [{conditions}]}}'
    assert code(good) is None
    for old, new in (
        ('"conditions"', '"conditions": [["content-length-range", 1, 2]], "conditions"'),
        ('"conditions"', '"Conditions": [], "conditions"'),
        ('"key": "key"', '"key": "other", "key": "key"'),
        ("}, {", ", "),
        ("}, {", '}, {"success_action_status": 201}, {'),
        (".000Z", ""),
        (".000Z", "+02:00"),
    ):
        assert code(good.replace(old, new)) == "InvalidPolicyDocument", new
    for new in ('["eq", "key", "key"]', '{"key": "key"}, ["starts-with", "$Content-Type", ""]'):
        assert code(good.replace('{"key": "key"}', new)) == "AccessDenied", new


def test_an_unauthenticated_client_creates_no_tables(anel_aws):
    assert send("GET", f"{anel_aws.url}/bucket/key", headers={"Origin": EVIL}).status == 403
    status = anel_aws.ring.nodes[0].url("http")
    assert b"anel_s3" not in send("GET", f"{status}/keyspaces").body
    send("PUT", f"{anel_aws.url}/bucket")
    assert b"anel_s3" in send("GET", f"{status}/keyspaces").body


def test_the_answer_to_a_form_has_no_namespace(s3, bucket):
    fields = {"success_action_status": "201"}
    post = s3.generate_presigned_post(bucket, "key", fields, [fields])
    assert b"<PostResponse><Location>" in post_form(post, b"x").body


def test_every_field_of_a_form_may_name_the_file(local, s3, bucket, place):
    tag = "<Tag><Key>name</Key><Value>${filename}</Value></Tag>"
    fields = {
        "key": "key",
        "x-amz-meta-name": "${filename}",
        "tagging": f"<Tagging><TagSet>{tag}</TagSet></Tagging>",
        "redirect": APP + "/${filename}",
    }

    def submit(filename):
        head = "--cut\r\nContent-Disposition: form-data; name="
        body = "".join(f'{head}"{name}"\r\n\r\n{value}\r\n' for name, value in fields.items())
        body += f'{head}"file"; filename="{filename}"\r\n\r\nx\r\n--cut--\r\n'
        headers = {"Content-Type": "multipart/form-data; boundary=cut"}
        return send("POST", f"{local.url}/{bucket}", body.encode(), headers)

    assert submit("a &b").code == "InvalidTag"  # It was escaped, or this would be MalformedXML.
    assert submit("a +b").headers["location"].startswith(f"{APP}/a%20%2Bb?")
    assert s3.head_object(**place)["Metadata"] == {"name": "a +b"}
    assert s3.get_object_tagging(**place)["TagSet"] == [{"Key": "name", "Value": "a +b"}]
    fields["x-ignore-long"] = "${filename}" * 500
    assert submit("a" * 200).code == "MaxPostPreDataLengthExceeded"
