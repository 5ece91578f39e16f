"""An S3 server for backups: a release of one node, with certificates and secrets of its owner's."""

import os
from base64 import b64encode
from contextlib import contextmanager

from tests.deployment.kubernetes.release import ANEL, Release, run


def new_key():
    return b64encode(os.urandom(32)).decode() + "\n"


def put_secret(ring, name, entries):
    ring.kubectl("delete", "secret", name, "--ignore-not-found")
    options = (f"--from-literal={key}={value}" for key, value in entries.items())
    ring.kubectl("create", "secret", "generic", name, *options)


@contextmanager
def s3_server(namespace):
    """Run the server with an empty bucket, and yield the chart's values `backup` for it."""
    store = Release(namespace, "3s", "anel-3s")
    try:
        certs = (ANEL, "certs")
        run(*certs, "ca", "--folder", store.folder)
        run(*certs, "node", "tls", store.host, "--folder", store.folder)
        files = {
            name: (store.folder / name).read_text() for name in ("tls.crt", "tls.key", "ca.crt")
        }
        passwords = {"admin": new_key().strip(), "prometheus": new_key().strip()}
        put_secret(store, "own", files | passwords | {"secrets.keys": new_key()})
        own = {"existingSecret": "own"}
        store.install(replicas=1, tls=own, passwords=own, encryptionKeys=own)

        access = store.access_with(files["ca.crt"], passwords["admin"])
        with access.aws(store.host, "s3") as s3:
            s3.create_bucket(Bucket="backups")
        credentials = "[default]\naws_access_key_id = {}\naws_secret_access_key = {}\n"
        entries = {"credentials": credentials.format(*access.key), "backup.key": new_key()}
        put_secret(store, "backup", entries | {"ca.crt": files["ca.crt"]})
        yield {
            "target": "s3://backups/ring",
            "endpointUrl": f"https://{store.host}:4566",
            **dict.fromkeys(("credentialsSecret", "keySecret", "caSecret"), "backup"),
        }
    finally:
        store.remove()
