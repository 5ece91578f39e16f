"""S3 gives a notice where a protection is not enforced."""

import json

import pytest

from anel.notices import Notice
from tests.kit.notices import noticed


@pytest.mark.parametrize(
    ("effect", "expected"), [("Allow", set()), ("Deny", {Notice.AWS_UNENFORCED_SETTING})]
)
def test_a_bucket_policy_without_effect_gets_a_notice(local, s3, bucket, effect, expected):
    statement = {"Effect": effect, "Principal": "*", "Action": "s3:GetObject"}
    policy = {"Statement": [statement | {"Resource": f"arn:aws:s3:::{bucket}/*"}]}
    with noticed(local.ring) as given:
        s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps(policy))
    assert given == expected


@pytest.mark.parametrize(
    ("acl", "expected"),
    [
        ("private", set()),
        ("public-read", set()),
        ("authenticated-read", {Notice.AWS_UNENFORCED_SETTING}),
    ],
)
def test_an_acl_that_is_not_kept_gets_a_notice(local, s3, place, acl, expected):
    with noticed(local.ring) as given:
        s3.put_object(**place, ACL=acl)
    assert given == expected


def test_encryption_gets_a_notice(local, s3, place):
    with noticed(local.ring) as given:
        s3.put_object(**place, ServerSideEncryption="AES256")
    assert given == {Notice.AWS_UNENFORCED_SETTING}
