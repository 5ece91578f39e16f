"""The HAProxy of `anel init` takes plain HTTP and speaks TLS, and clients do not notice."""

import os
import shutil
import subprocess
from contextlib import ExitStack, closing, suppress
from urllib.parse import urlencode

import pytest

from anel.registry import base_ports
from tests.clients.s3.kit.raw import post_form, send
from tests.kit import aws
from tests.kit.queues import Queue
from tests.process.kit.init_machine import PASSWORD, USER, InitMachine, succeed
from tests.process.kit.live_ring import own_offset
from tests.process.kit.waiting import wait_until

pytestmark = pytest.mark.haproxy

HOST = "127.0.51.1"


class Proxy:
    def __init__(self, offset, key):
        self.aws, self.http = (
            f"http://127.0.0.1:{base_ports()[door] + offset}" for door in ("aws", "http")
        )
        self.key = key

    def connect(self, service):
        return closing(aws.connect(self.aws, service, key=self.key))

    def is_ready(self):
        urls = (f"{self.aws}/minio/health/live", f"{self.http}/healthz")
        with suppress(OSError):
            return all(send("GET", url).status == 200 for url in urls)
        return False


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    disk, offset = tmp_path_factory.mktemp("proxy"), int(own_offset(1))
    ring = disk / "ring"
    succeed("init", "--folder", ring, "--port-offset", offset, HOST)
    shutil.copy(ring / "certs/ca.crt", ring)
    machine = InitMachine(ring / HOST, disk / HOST)
    with ExitStack() as stack:
        stack.callback(machine.kill)
        machine.found()
        proxy = Proxy(offset, machine.add_admin())
        variables = os.environ | {"ANEL_PROXY_HOST": "127.0.0.1"}
        command = ["haproxy", "-db", "-f", ring / "haproxy.cfg"]
        stack.callback(stack.enter_context(subprocess.Popen(command, env=variables)).kill)
        wait_until(proxy.is_ready)
        yield proxy


def test_a_queues_url_leads_to_the_proxy(proxy):
    with proxy.connect("sqs") as sqs:
        assert Queue(sqs, "orders").url == f"{proxy.aws}/000000000000/orders"


def test_an_objects_location_leads_to_the_proxy(proxy):
    place, data = {"Bucket": "photos", "Key": "lamp"}, os.urandom(3 << 20)
    metadata = {f"n{number}": "1" for number in range(300)}
    with proxy.connect("s3") as s3:
        s3.create_bucket(Bucket="photos")
        posted = post_form(s3.generate_presigned_post("photos", "lamp"), b"")
        upload = s3.create_multipart_upload(**place, Metadata=metadata)["UploadId"]
        etag = s3.upload_part(**place, UploadId=upload, PartNumber=1, Body=data)["ETag"]
        parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
        done = s3.complete_multipart_upload(**place, UploadId=upload, MultipartUpload=parts)
        assert done["Location"] == posted.headers["Location"] == f"{proxy.aws}/photos/lamp"
        s3.copy_object(**place, CopySource=place, MetadataDirective="REPLACE")
        assert s3.get_object(**place)["Body"].read() == data


def test_a_browser_gets_a_cookie_that_it_sends_without_tls(proxy):
    form = urlencode({"user": USER, "password": PASSWORD})
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    cookie = send("POST", f"{proxy.http}/login", form, headers).headers["Set-Cookie"]
    assert cookie.endswith("; SameSite=Strict")
