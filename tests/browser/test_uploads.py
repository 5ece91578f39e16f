"""A page of another origin uses presigned URLs, as far as the node allows its origin."""

from contextlib import closing
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import boto3
import pytest
from botocore.config import Config

from tests.browser.test_objects import GIF
from tests.kit import aws
from tests.process.commands.test_standalone import FIRST, Node
from tests.process.kit.node_process import free_ports

UPLOAD = """([url, bytes]) => fetch(url, {method: "PUT", body: new Blob([new Uint8Array(bytes)], {type: "image/gif"})})
    .then(answer => [answer.status, answer.headers.get("ETag")], error => [error.name, null])"""
WIDTH = """async url => { const image = new Image(); image.src = url; await image.decode(); return image.naturalWidth }"""
LOADS = """([tag, src, referrerPolicy]) => new Promise(end => document.body.append(Object.assign(
    document.createElement(tag), {referrerPolicy, onload: () => end(true), onerror: () => end(false), src})))"""


@pytest.fixture
def new_origin(request, tmp_path_factory):
    def serve():
        handler = partial(SimpleHTTPRequestHandler, directory=tmp_path_factory.mktemp("site"))
        server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
        Thread(target=server.serve_forever, daemon=True).start()
        request.addfinalizer(server.server_close)
        request.addfinalizer(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    return serve


def test_only_pages_of_the_allowed_origins_upload(page, new_origin, tmp_path):
    of_bucket, of_all, stranger = new_origin(), new_origin(), new_origin()
    (tmp_path / "declared.toml").write_text(
        f'bucket.media = {{public = true, cors = ["{of_bucket}"]}}'
    )
    variables = FIRST | {"ANEL_DECLARE_FILE": "declared.toml", "ANEL_AWS_CORS_ORIGINS": of_all}
    session = boto3.Session(FIRST["ANEL_ACCESS_KEY_ID"], FIRST["ANEL_SECRET_ACCESS_KEY"])
    with free_ports(9) as ports, (node := Node(tmp_path, list(ports))).running(variables):
        url, config = (
            f"http://127.0.0.1:{node.ports['aws']}",
            Config(signature_version="s3v4", proxies={}),
        )
        with closing(session.client("s3", "us-east-1", endpoint_url=url, config=config)) as s3:
            s3.create_bucket(Bucket="later")

            def upload(origin, bucket, key):
                page.goto(origin)
                signed = s3.generate_presigned_url("put_object", {"Bucket": bucket, "Key": key})
                status, etag = page.evaluate(UPLOAD, [signed, list(GIF)])
                stored = s3.list_objects_v2(Bucket=bucket, Prefix=key).get("Contents", [{}])
                assert etag == stored[0].get("ETag")
                return status

            assert upload(of_bucket, "media", "a") == 200
            assert page.evaluate(WIDTH, f"{url}/media/a") == 1
            assert (
                upload(of_bucket, "later", "b") == upload(stranger, "media", "c") == "TypeError"
            )
            assert upload(of_all, "later", "d") == upload(of_all, "media", "e") == 200
            assert page.evaluate(UPLOAD, [f"{url}/media/unsigned", list(GIF)]) == [403, None]


def test_without_passwords_a_page_of_loopback_shows_images_but_runs_no_script(
    page, new_origin, anel_aws
):
    with closing(aws.connect(anel_aws.url, "s3")) as s3:
        s3.create_bucket(Bucket="media")

        def stored(key, body, content_type, **overrides):
            place = {"Bucket": "media", "Key": key}
            s3.put_object(**place, Body=body, ContentType=content_type)
            return s3.generate_presigned_url("get_object", place | overrides)

        gif = stored("gif", GIF, "image/gif")
        svg = b'<svg xmlns="http://www.w3.org/2000/svg" width="1" height="1"/>'
        origin = new_origin()
        page.route("http://localhost:*/**", lambda route: route.continue_())
        for own in (origin, origin.replace("127.0.0.1", "localhost")):
            page.goto(own)
            assert page.evaluate(LOADS, ["img", gif, ""])
            assert not page.evaluate(LOADS, ["img", f"{gif}&again", "no-referrer"])
        assert not page.evaluate(LOADS, ["img", stored("svg", svg, "image/svg+xml"), ""])
        for script in (
            stored("a", b"1", "text/javascript"),
            stored("b", b"1", "application/ogg"),
            stored("c", b"1", "image/gif", ResponseContentType="text/javascript"),
        ):
            assert not page.evaluate(LOADS, ["script", script, ""])
