"""A release with a declaration has its things as soon as Helm has installed it."""

from contextlib import ExitStack

import pytest
from botocore.exceptions import ClientError

from tests.deployment.kubernetes.release import Release


def test_a_declared_role_uses_a_declared_bucket_with_its_given_key():
    release = Release("retail", "stock", "stock-anel")
    secret = f"{release.name}-passwords"  # Any secret will do.
    role = {
        "access_key": {"APP1": {"secret_file": f"/secrets/{secret}/prometheus"}},
        "grants": {"s3-bucket:photos": ["SELECT", "MODIFY"]},
    }
    declaration = {"buckets": ["photos"], "role": {"app": role}}
    with ExitStack() as stack:
        stack.callback(release.remove)
        release.install(declare=declaration, declareSecrets=[secret])
        access = release.access()._replace(key=["APP1", release.secret(secret, "prometheus")])
        s3 = stack.enter_context(access.aws(release.host, "s3"))
        s3.put_object(Bucket="photos", Key="lamp", Body=b"red")
        assert s3.get_object(Bucket="photos", Key="lamp")["Body"].read() == b"red"
        with pytest.raises(ClientError, match="AccessDenied"):
            s3.create_bucket(Bucket="more")
