"""Under test: requests for encryption, which have no effect, are refused where S3 refuses them."""

from base64 import b64encode
from contextlib import closing
from functools import partial

import pytest
from botocore.config import Config

from tests.clients.s3.kit.raw import post_form, send
from tests.kit import aws

KMS = {"ServerSideEncryption": "aws:kms"}
CONTEXT = b64encode(b'{"team": "payroll"}').decode()


@pytest.fixture
def writes(s3, bucket, place):
    s3.put_object(Bucket=bucket, Key="source")
    copy = partial(s3.copy_object, CopySource=f"{bucket}/source")
    return [
        partial(each, **place) for each in (s3.put_object, copy, s3.create_multipart_upload)
    ]


def test_a_write_reports_the_encryption_that_it_asked_for(writes):
    for write in writes:
        for method in ("AES256", "aws:kms", "aws:kms:dsse"):
            assert write(ServerSideEncryption=method)["ServerSideEncryption"] == method
        asked = KMS | {"SSEKMSKeyId": "key", "SSEKMSEncryptionContext": CONTEXT}
        assert asked.items() <= write(**asked, BucketKeyEnabled=True).items()


def test_a_write_with_wrong_encryption_headers_is_refused(writes):
    for asked in (
        {"ServerSideEncryption": "AES-256"},
        {"SSEKMSKeyId": "key"},
        {"SSEKMSKeyId": "key", "ServerSideEncryption": "AES256"},
        {"SSEKMSEncryptionContext": CONTEXT},
        KMS | {"SSEKMSEncryptionContext": '{"team": "payroll"}'},
        KMS | {"BucketKeyEnabled": "yes"},
    ):
        for write in writes:
            with aws.refused(code="InvalidArgument"):
                write(**asked)


def test_reads_and_parts_take_no_encryption_method(local, s3, bucket, place):
    s3.put_object(**place, ServerSideEncryption="AES256")
    upload = s3.create_multipart_upload(**place, ServerSideEncryption="AES256")["UploadId"]
    url, header = f"{local.url}/{bucket}/key", {"x-amz-server-side-encryption": "AES256"}
    for method, query in (
        ("GET", ""),
        ("HEAD", ""),
        ("PUT", f"?uploadId={upload}&partNumber=1"),
    ):
        assert send(method, url + query).status == 200
        assert send(method, url + query, headers=header).status == 400


@pytest.mark.parametrize(("signature", "code"), [("s3", "InvalidArgument"), ("s3v4", None)])
def test_a_kms_key_needs_signature_version_4(local, bucket, place, signature, code):
    config = aws.CONFIG.merge(Config(signature_version=signature))
    field = {"x-amz-server-side-encryption": "aws:kms"}
    with closing(aws.connect(local.url, "s3", config=config)) as s3:
        url = s3.generate_presigned_url("put_object", place | KMS)
        post = s3.generate_presigned_post(bucket, "key", field, [field])
    assert (send("PUT", url, b"", field).code, post_form(post, b"").code) == (code, code)


def test_the_default_encryption_of_a_bucket_is_checked(s3, bucket):
    def put(*defaults):
        rules = [{"ApplyServerSideEncryptionByDefault": each} for each in defaults]
        s3.put_bucket_encryption(
            Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": rules}
        )

    aes = {"SSEAlgorithm": "AES256"}
    put({"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "key"})
    for defaults, code in (
        ([{"SSEAlgorithm": "AES-256"}], "MalformedXML"),
        ([{"KMSMasterKeyID": "key"}], "MalformedXML"),
        ([aes, aes], "MalformedXML"),
        ([aes | {"KMSMasterKeyID": "key"}], "InvalidArgument"),
    ):
        with aws.refused(code=code):
            put(*defaults)
